//! A proof vouches for the fields beside it: they name the same epoch, view, height, batch and header.
//!
//! This needs no code for a new message. It looks at every struct that holds a statement or a checkpoint, or a proof of one, and
//! expects its fields to agree in all that both name. A field that is meant to differ has to be listed in [`RULES`].

use crate::structure::{FieldForm, Structure, decode, type_of};
use conclave_crypto::Digest;
use conclave_protocol::membership::Membership;
use conclave_protocol::message::{Batch, BlockHeader, Checkpoint};
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{Epoch, Sequence, View};
use serde::de::DeserializeOwned;

/// One thing that a field may name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aspect {
    Epoch,
    View,
    Height,
    Batch,
    Header,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Value {
    Number(u64),
    Digest(Digest),
}

/// How a field stands to the others of its struct.
#[derive(Clone, Copy)]
enum Rule {
    Below,
    Above,
    Previous,
    Next,
    Unrelated,
}

/// The fields that differ from their neighbours, by struct and name.
const RULES: &[(&str, &str, Aspect, Rule)] = &[
    ("ViewChange", "prepared", Aspect::View, Rule::Below),
    ("ViewChange", "prepared", Aspect::Height, Rule::Above),
    ("Proposal", "polka", Aspect::View, Rule::Below),
    ("Proposal", "previous", Aspect::Height, Rule::Previous),
    ("Proposal", "previous", Aspect::View, Rule::Unrelated),
    ("Proposal", "previous", Aspect::Batch, Rule::Unrelated),
    ("EpochEnd", "next", Aspect::Epoch, Rule::Next),
];

/// Checks that the fields of each struct with a proof agree.
pub(crate) fn judge(message: &Structure) -> Result<(), String> {
    let structs =
        (0..message.fields.len()).filter(|it| message.fields[*it].form != FieldForm::List);
    for holder in structs.filter(|it| message.children(*it).any(|it| is_proof(message, it))) {
        let holder_name = message.fields[holder].kind.rsplit("::").next().unwrap_or_default();
        let rule = |field: usize, aspect| {
            let wanted = (holder_name, message.fields[field].name, aspect);
            RULES.iter().find(|it| (it.0, it.1, it.2) == wanted).map(|it| it.3)
        };
        let named = message.children(holder).flat_map(|field| {
            names(message, field).into_iter().map(move |(aspect, value)| (field, aspect, value))
        });
        let named: Vec<_> = named.collect();
        for (one, aspect, value) in &named {
            for (other, _, others) in named.iter().filter(|it| it.0 > *one && it.1 == *aspect) {
                if !agree((rule(*one, *aspect), *value), (rule(*other, *aspect), *others)) {
                    let [one, other] = [one, other].map(|it| message.fields[*it].name);
                    return Err(format!(
                        "one {holder_name} whose `{one}` and `{other}` disagree about the {aspect:?}"
                    ));
                }
            }
        }
    }
    Ok(())
}

fn agree(one: (Option<Rule>, Value), other: (Option<Rule>, Value)) -> bool {
    let (rule, value, others) = match (one, other) {
        ((Some(Rule::Unrelated), _), _) | (_, (Some(Rule::Unrelated), _)) => return true,
        ((Some(rule), value), (_, others)) | ((_, others), (Some(rule), value)) => {
            (rule, value, others)
        }
        ((None, value), (None, others)) => return value == others,
    };
    let (Value::Number(value), Value::Number(others)) = (value, others) else { return false };
    match rule {
        Rule::Below => value < others,
        Rule::Above => value > others,
        Rule::Previous => value.checked_add(1) == Some(others),
        Rule::Next => others.checked_add(1) == Some(value),
        Rule::Unrelated => true,
    }
}

/// Whether this field holds signatures of a statement or a checkpoint, or is an option or list of such.
fn is_proof(message: &Structure, field: usize) -> bool {
    let is_wrapper = matches!(message.fields[field].form, FieldForm::Optional | FieldForm::List);
    message
        .children(field)
        .any(|it| if is_wrapper { is_proof(message, it) } else { is_vouched_for(message, it) })
}

fn is_vouched_for(message: &Structure, field: usize) -> bool {
    [type_of::<Statement>(), type_of::<Checkpoint>()].contains(&message.fields[field].kind)
}

/// All that a field names.
fn names(message: &Structure, field: usize) -> Vec<(Aspect, Value)> {
    let epoch = |it: Epoch| (Aspect::Epoch, Value::Number(it.0));
    let view = |it: View| (Aspect::View, Value::Number(it.0));
    let height = |it: Sequence| (Aspect::Height, Value::Number(it.0));
    let batch = |it| (Aspect::Batch, Value::Digest(it));
    let header = |it| (Aspect::Header, Value::Digest(it));
    let at = (message, field);
    if let Some(it) = value::<Statement>(at) {
        vec![epoch(it.epoch), view(it.view), height(it.sequence), batch(it.digest)]
    } else if let Some(it) = value::<Checkpoint>(at) {
        vec![epoch(it.epoch), height(it.height), header(it.header)]
    } else if let Some(it) = value::<BlockHeader>(at) {
        vec![epoch(it.epoch), height(it.height), batch(it.batch), header(it.hash())]
    } else if let Some(it) = value::<Batch>(at) {
        vec![batch(it.digest())]
    } else if let Some(it) = value::<Membership>(at) {
        vec![epoch(it.epoch)]
    } else if let Some(it) = value(at).map(epoch).or(value(at).map(view)).or(value(at).map(height))
    {
        vec![it]
    } else {
        let is_wrapper =
            matches!(message.fields[field].form, FieldForm::Optional | FieldForm::List);
        let inner = message.children(field).filter(|it| is_wrapper || is_vouched_for(message, *it));
        inner.flat_map(|it| names(message, it)).collect()
    }
}

fn value<T: DeserializeOwned>((message, field): (&Structure, usize)) -> Option<T> {
    let field = &message.fields[field];
    (field.kind == type_of::<T>()).then(|| decode(message.bytes_of(field)))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::statements::certificate::CommitCertificate;
    use serde::Serialize;

    #[derive(Serialize)]
    struct Unheard {
        height: Sequence,
        proofs: Vec<CommitCertificate>,
    }

    #[test]
    fn a_message_that_no_rule_knows_must_agree_with_each_of_its_proofs() {
        let proof = |height| {
            let (epoch, view, digest) = (Epoch(0), View(height), Digest::ZERO);
            let statement = Statement { epoch, view, sequence: Sequence(height), digest };
            CommitCertificate { statement, commits: Vec::new() }
        };
        let judged = |proofs| judge(&Structure::of(&Unheard { height: Sequence(7), proofs }));
        assert_eq!(judged(vec![proof(7)]), Ok(()));
        assert_eq!(
            judged(vec![proof(7), proof(6)]).unwrap_err(),
            "one Unheard whose `height` and `proofs` disagree about the Height"
        );
    }
}
