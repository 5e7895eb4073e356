//! A seal with many generations.

use super::{Draft, Keyring, SealCause};
use crate::fixture::key;
use crate::governance::extended::{Denial, Operation};
use crate::governance::seals::{GENERATIONS_MAX, Generation, Recipient, Seal, Seals};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_crypto::envelope::Secret;
use conclave_crypto::signature::Signed;

const CLUSTER: Digest = Digest::ZERO;

fn encryption_key(organization: u8) -> EncryptionKey {
    EncryptionKey::of_owner(&key(organization), &CLUSTER, 1).unwrap()
}

fn add(draft: &mut Draft, organization: u8) {
    let (owner, name) = (key(organization), organization.to_string());
    let recipient = Recipient::new(name, 1, &encryption_key(organization), owner.public());
    draft.add(Signed::sign(recipient, &owner, &CLUSTER), &Seals::default(), |_, _| true).unwrap();
}

fn secrets(generation: &Generation) -> Vec<Secret> {
    generation.unwrap(&encryption_key(0), &CLUSTER).unwrap()
}

/// Adds generations for organization 0 until there are so many. The same `branch` draws the same secrets.
fn extend(mut generations: Vec<Generation>, count: usize, branch: u8) -> Vec<Generation> {
    while generations.len() < count {
        let after = |last: &Generation| Draft::after(CLUSTER, last, secrets(last));
        let mut draft =
            generations.last().map_or(Draft::first(CLUSTER, "deals/", "0", Vec::new()), after);
        add(&mut draft, 0);
        let secret = *digest("test", &[&[branch, generations.len() as u8]]).as_bytes();
        generations.push(draft.generation(key(0).public(), &mut || secret).unwrap());
    }
    generations
}

/// The generations that a home which trusts this one reads before a write, and whether it then writes.
fn catch_up(trusted: &Generation, ledger: &[Generation]) -> (Vec<u32>, Result<(), SealCause>) {
    let seal = |generation| Seal::of(generation, Default::default());
    let list = Seals { prefixes: Vec::from_iter(ledger.last().map(seal)), ..Seals::default() };
    let (mut keyring, mut read) = (Keyring::new(CLUSTER, list, [seal(trusted)]), Vec::new());
    while let Some(Operation::ShowGeneration { number, .. }) = keyring.missing_to_write(b"deals/1")
    {
        let generation = &ledger[number as usize - 1];
        keyring
            .learn(Signed::sign(generation.clone(), &key(0), &CLUSTER), Ok(secrets(generation)))
            .unwrap();
        read.push(number);
    }
    (read, keyring.secrets_to_write(b"deals/1").map(drop).map_err(|error| error.cause))
}

#[test]
fn a_home_catches_up_in_two_reads_however_many_generations_it_has_missed() {
    let ledger = extend(Vec::new(), 9, 0);
    assert_eq!(catch_up(&ledger[1], &ledger), (vec![9, 2], Ok(())));
    assert_eq!(catch_up(&ledger[7], &ledger), (vec![9], Ok(())));
    assert_eq!(catch_up(&ledger[8], &ledger), (vec![9], Ok(())));
}

#[test]
fn a_home_does_not_follow_a_branch_that_lacks_its_generation() {
    let seen = extend(Vec::new(), 3, 0);
    let mut restored = extend(seen[..2].to_vec(), 9, 1);
    let went_back = (vec![9, 3], Err(SealCause::WentBack(restored[8].fingerprint())));
    assert_eq!(catch_up(&seen[2], &restored), went_back);
    // Colluders may show the home its own generation beside the newest one of the other branch.
    restored[2] = seen[2].clone();
    assert_eq!(catch_up(&seen[2], &restored), went_back);
}

#[test]
fn the_last_generations_are_kept_for_removals() {
    let mut first = Draft::first(CLUSTER, "deals/", "0", Vec::new());
    (0..3).for_each(|organization| add(&mut first, organization));
    let mut last = first.generation(key(0).public(), &mut || [1; 32]).unwrap();
    let mut allows = |left: u32, change: fn(&mut Draft)| {
        last.number = GENERATIONS_MAX - left;
        last.secrets = vec![Digest::ZERO; last.number as usize];
        let mut draft = Draft::after(CLUSTER, &last, Vec::new());
        change(&mut draft);
        draft.keeps_reserve()
    };
    let add_fourth: fn(&mut Draft) = |draft| add(draft, 3);
    assert!(allows(4, add_fourth) && !allows(3, add_fourth));
    assert!(allows(3, |_| ()) && !allows(2, |_| ()));
    assert!(allows(1, |draft| assert!(draft.remove("2"))));
    assert!(!allows(1, |draft| {
        assert!(draft.remove("1") && draft.remove("2"));
        add(draft, 3);
    }));
}

#[test]
fn no_generation_follows_the_last() {
    let mut last = extend(Vec::new(), 1, 0).remove(0);
    let mut form_of = |number| {
        (last.number, last.secrets) = (number, vec![Digest::ZERO; number as usize]);
        last.check_form()
    };
    assert_ne!(form_of(GENERATIONS_MAX), Err(Denial::TooManyGenerations));
    assert_eq!(form_of(GENERATIONS_MAX + 1), Err(Denial::TooManyGenerations));
}
