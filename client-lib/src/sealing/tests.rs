//! What an owner's home remembers of its seals, and passes on to a client.

use conclave_config::home::seals_file::SealsFile;
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_crypto::{Digest, SecretKey, Signed};
use conclave_protocol::governance::seals::{Generation, Recipient, Seal, Seals};
use conclave_protocol::sealing::Draft;

use super::handing_out::{is_vouched, readmitted};
use super::owner::record;

const CLUSTER: Digest = Digest::ZERO;

fn key(organization: u8) -> SecretKey {
    SecretKey::from_seed([organization; 32])
}

/// A generation that organization 0 has signed for these recipients.
fn generation(recipients: &[u8]) -> Generation {
    let mut draft = Draft::first(CLUSTER, "deals/", "0", Vec::new());
    for (name, owner) in recipients.iter().map(|it| (it.to_string(), key(*it))) {
        let secret = EncryptionKey::of_owner(&owner, &CLUSTER, 1).unwrap();
        let signed =
            Signed::sign(Recipient::new(name, 1, &secret, owner.public()), &owner, &CLUSTER);
        draft.add(signed, &Seals::default(), |_, _| true).unwrap();
    }
    draft.generation(key(0).public(), &mut || [1; 32]).unwrap()
}

fn seal(generation: &Generation) -> Seal {
    Seal::of(generation, Default::default())
}

fn accepting(seal: &Seal) -> SealsFile {
    let mut file = SealsFile::default();
    file.accept(seal);
    file
}

#[test]
fn an_owner_notices_that_a_restore_has_readmitted_a_removed_recipient() {
    let (before, after, mut file) =
        (generation(&[0, 1, 2]), generation(&[0, 1]), SealsFile::default());
    record(&mut file, &after, Some(&before));
    assert_eq!(readmitted(&after, key(0).public(), &file), None);
    // The home still trusts the removal, so it passes nothing else on.
    assert_eq!(readmitted(&before, key(0).public(), &file), None);
    file.accept(&seal(&before));
    assert_eq!(readmitted(&before, key(0).public(), &file).unwrap(), "2");
    assert_eq!(readmitted(&before, key(1).public(), &file), None);
}

#[test]
fn a_removal_is_forgotten_only_when_the_owner_adds_that_recipient_again() {
    let (with, without, mut file) = (generation(&[0, 2]), generation(&[0]), SealsFile::default());
    record(&mut file, &without, Some(&with));
    // After a restore, the owner adds somebody else to the seal as it was before the removal.
    let restored = generation(&[0, 1, 2]);
    record(&mut file, &restored, Some(&with));
    assert_eq!(readmitted(&restored, key(0).public(), &file).unwrap(), "2");
    record(&mut file, &with, Some(&without));
    assert_eq!(readmitted(&with, key(0).public(), &file), None);
}

#[test]
fn an_owner_vouches_only_for_a_seal_that_it_has_signed_or_accepted() {
    let (seal, empty) = (seal(&generation(&[0, 1])), SealsFile::default());
    assert!(is_vouched(&seal, key(0).public(), &empty, &empty));
    assert!(!is_vouched(&seal, key(1).public(), &empty, &empty));
    assert!(is_vouched(&seal, key(1).public(), &accepting(&seal), &accepting(&seal)));
}

#[test]
fn an_acceptance_that_a_client_has_had_before_vouches_for_no_later_generation() {
    let (accepted, later) = (accepting(&seal(&generation(&[0, 1]))), seal(&generation(&[0, 1, 2])));
    assert!(is_vouched(&later, key(1).public(), &accepted, &SealsFile::default()));
    assert!(!is_vouched(&later, key(1).public(), &accepted, &accepted));
}
