//! One change to an encoded message. The result need not decode.

use super::memory::Memory;
use crate::random::Random;
use crate::structure::{FieldForm, Structure, decode, type_of};
use conclave_crypto::Digest;
use conclave_protocol::message::Batch;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::ops::Range;

/// No message has more variants.
const VARIANTS: u32 = 24;

/// A message's type, and its first variants and options. A proposal with a polka is of another kind than one without.
pub(super) type Kind = (&'static str, Vec<u8>);

pub(super) fn kind_of(message: &Structure) -> Kind {
    let choices = message
        .fields
        .iter()
        .filter(|it| matches!(it.form, FieldForm::Variant | FieldForm::Optional));
    (message.fields[0].kind, choices.take(4).map(|it| message.bytes[it.at.start]).collect())
}

/// The messages of any kind that hold just this value. `outer` are the variants that hold a further variant.
pub(super) fn holders<T: DeserializeOwned>(value: &[u8], outer: &BTreeSet<u8>) -> Vec<T> {
    let starts = outer.iter().map(|tag| vec![*tag, 0, 0, 0]).chain([Vec::new()]);
    let with_each_tag = |start: Vec<u8>| {
        (0..VARIANTS)
            .filter_map(move |tag| decode(&[&start[..], &tag.to_le_bytes(), value].concat()))
    };
    starts.flat_map(with_each_tag).collect()
}

/// The variant of a message that holds a further variant.
pub(super) fn outer_variant(message: &Structure) -> Option<u8> {
    message.fields.get(1).filter(|inner| inner.form == FieldForm::Variant).map(|_| message.bytes[0])
}

/// Replaces one field: here alone, or wherever the message has the same value.
pub(super) fn once(message: &Structure, memory: &Memory, random: &mut Random) -> Vec<u8> {
    let index = pick(message, random);
    let (field, new) = (&message.fields[index], replacement(message, index, memory, random));
    let old = message.bytes_of(field);
    let mut edits = vec![(field.at.clone(), new.clone())];
    if random.chance(400) {
        edits = places(message, field.kind, old).map(|at| (at, new.clone())).collect();
    }
    // Another batch is refused at once, unless at least its first name changes with it.
    if field.kind == type_of::<Batch>()
        && let (Some(old), Some(new)) = (decode::<Batch>(old), decode::<Batch>(&new))
    {
        let (old, names) = (old.digest(), *random.pick(&[0, 1, 1, usize::MAX]));
        let named = places(message, type_of::<Digest>(), old.as_bytes()).take(names);
        edits.extend(named.map(|at| (at, new.digest().as_bytes().to_vec())));
    }
    edits.sort_by_key(|(at, _)| at.start);
    let mut bytes = message.bytes.clone();
    edits.into_iter().rev().for_each(|(at, new)| drop(bytes.splice(at, new)));
    bytes
}

/// Descends at random, so that a long list of signatures is no likelier than the field beside it.
fn pick(message: &Structure, random: &mut Random) -> usize {
    let mut index = 0;
    loop {
        let children: Vec<usize> = message.children(index).collect();
        if children.is_empty() || random.chance(if index == 0 { 80 } else { 250 }) {
            return index;
        }
        index = *random.pick(&children);
    }
}

fn places(message: &Structure, kind: &str, value: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let equal =
        message.fields.iter().filter(move |it| it.kind == kind && message.bytes_of(it) == value);
    equal.map(|field| field.at.clone())
}

fn replacement(message: &Structure, index: usize, memory: &Memory, random: &mut Random) -> Vec<u8> {
    let field = &message.fields[index];
    let old = message.bytes_of(field);
    let permille = if field.form == FieldForm::Other { 900 } else { 400 };
    if let Some(other) = memory.other(field.kind, old, random).filter(|_| random.chance(permille)) {
        return other.to_vec();
    }
    match field.form {
        FieldForm::Number => {
            let mut wide = [0; 8];
            wide[..old.len()].copy_from_slice(old);
            let number = u64::from_le_bytes(wide);
            // Four more is the same replica's next turn in the smallest cluster.
            let [less, more, turn] = [-1, 1, 4].map(|by| number.wrapping_add_signed(by));
            random.pick(&[less, less, more, more, turn, 0, u64::MAX]).to_le_bytes()[..old.len()]
                .to_vec()
        }
        FieldForm::Variant => {
            [&(random.below(VARIANTS.into()) as u32).to_le_bytes(), &old[4..]].concat()
        }
        FieldForm::Optional => vec![0],
        FieldForm::List => {
            let items = message.children(index).map(|it| message.bytes_of(&message.fields[it]));
            let items = rearranged(items.collect(), random);
            [&(items.len() as u64).to_le_bytes(), &items.concat()[..]].concat()
        }
        FieldForm::Other => vec![0; old.len()],
    }
}

/// A list with an item too few, an item twice, another order, or nothing.
fn rearranged<'a>(mut items: Vec<&'a [u8]>, random: &mut Random) -> Vec<&'a [u8]> {
    if items.is_empty() {
        return items;
    }
    let (at, count) = (random.index(items.len()), items.len());
    match random.below(7) {
        0 | 1 => drop(items.remove(at)),
        2 | 3 => items[(at + 1) % count] = items[at],
        4 => items.insert(at, items[at]),
        5 => items.reverse(),
        _ => items.clear(),
    }
    items
}
