//! The organizations acme, bank and rival, of which acme seals `deals/`.

use super::decryption::{Protection, missing, open_known, protection, replaces};
use super::{SealOwner, descends};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::extended::{Denial, Operation};
use conclave_protocol::governance::seals::{GENERATIONS_MAX, Generation, Recipient, Seal, Seals};
use conclave_protocol::governance::{Governance, Organization, Overview};
use conclave_protocol::kv::KeyValue;
use conclave_protocol::kv::call::Revision;
use conclave_protocol::membership::{ClientEntry, Role};
use conclave_protocol::sealing::{Draft, Keyring, Outgoing, Readers, SealCause, Withheld};
use conclave_protocol::types::{Epoch, Sequence};
use std::sync::Arc;

const CLUSTER: Digest = Digest::ZERO;
const ALL: &[&str] = &["acme", "bank", "rival"];
const KEY: &[u8] = b"deals/7";

fn key(owner: &str) -> SecretKey {
    SecretKey::from_seed(*digest("test", &[owner.as_bytes()]).as_bytes())
}

fn encryption_key(owner: &str, number: u32) -> EncryptionKey {
    EncryptionKey::of_owner(&key(owner), &CLUSTER, number).unwrap()
}

/// A recipient file of an organization that this owner has made.
fn file_by(owner: &str, organization: &str, number: u32) -> Signed<Recipient> {
    let (secret, public) = (encryption_key(owner, number), key(owner).public());
    Signed::sign(
        Recipient::new(organization.into(), number, &secret, public),
        &key(owner),
        &CLUSTER,
    )
}

fn file(organization: &str, number: u32) -> Signed<Recipient> {
    file_by(organization, organization, number)
}

/// The view of an owner, in a cluster of these organizations. Each has an owner of its own name.
fn view(owner: &str, organizations: &[&str], seals: Seals) -> Option<SealOwner> {
    let mut governance = Governance::default();
    for name in organizations {
        let owner = Some(key(name).public());
        governance
            .organizations
            .insert((*name).into(), Organization { prefixes: Vec::new(), quota: 1, owner });
    }
    let overview = Overview { epoch: Epoch(0), configuration: Default::default(), governance };
    SealOwner::new(key(owner).public(), CLUSTER, overview, Arc::new(seals))
}

fn acme() -> SealOwner {
    view("acme", ALL, Seals::default()).unwrap()
}

/// A list in which the newest key of an organization is that of this file.
fn having_seen(file: &Signed<Recipient>) -> Seals {
    let mut seals = Seals::default();
    seals.note_key(&file.value);
    seals
}

/// A generation for these recipients. Each `branch` draws other secrets.
fn generation(before: Option<&Generation>, recipients: &[&str], branch: u8) -> Generation {
    let mut draft = before.map_or(Draft::first(CLUSTER, "deals/", "acme", Vec::new()), after);
    for name in ALL {
        draft.remove(name);
    }
    recipients.iter().for_each(|name| acme().add(&mut draft, file(name, 1)).unwrap());
    let secret = *digest("test", &[&[branch, before.map_or(0, |it| it.number as u8)]]).as_bytes();
    draft.generation(key("acme").public(), &mut || secret).unwrap()
}

fn after(last: &Generation) -> Draft {
    Draft::after(CLUSTER, last, last.unwrap(&encryption_key("acme", 1), &CLUSTER).unwrap())
}

fn seal(generation: &Generation) -> Seal {
    Seal::of(generation, Revision(5))
}

fn list(newest: &Generation) -> Seals {
    let mut list = Seals::default();
    list.prefixes.push(seal(newest));
    list
}

/// The keyring of an organization's client that trusts one generation, and has read another one.
fn keyring_after(organization: &str, trusted: &Generation, newest: &Generation) -> Keyring {
    let mut keyring = Keyring::new(CLUSTER, list(newest), [seal(trusted)]);
    let secrets = newest.unwrap(&encryption_key(organization, 1), &CLUSTER).ok_or("no key".into());
    keyring.learn(Signed::sign(newest.clone(), &key("acme"), &CLUSTER), secrets).unwrap();
    keyring
}

fn keyring(organization: &str, newest: &Generation) -> Keyring {
    keyring_after(organization, newest, newest)
}

fn envelope(newest: &Generation) -> Vec<u8> {
    let mut value = b"410".to_vec();
    keyring("acme", newest).seal((KEY, &mut value), usize::MAX, &mut || [1; 32]).unwrap();
    value
}

/// The value that a reader sees, and whether it is left as an envelope.
fn read(keyring: &Keyring, key: &[u8], value: &[u8]) -> (Vec<u8>, bool) {
    let (key, value, at) = (key.to_vec(), value.to_vec(), Sequence(1));
    let mut row = KeyValue { key, value, create_revision: at, mod_revision: at, version: 1 };
    let is_left = !open_known(keyring, &mut row).is_empty();
    (row.value, is_left)
}

fn keys(draft: &Draft) -> Vec<(&str, u32)> {
    draft.recipients().map(|it| (it.organization.as_str(), it.number)).collect()
}

fn readers(names: &[&str]) -> Readers {
    names.iter().map(|it| (*it).to_owned()).collect()
}

#[test]
fn only_the_key_of_an_owner_manages_seals() {
    assert!(view("thief", ALL, Seals::default()).is_none());
    assert_eq!(view("bank", ALL, Seals::default()).unwrap().organization, "bank");
}

#[test]
fn a_recipient_that_its_present_owner_has_not_signed_gets_no_secret() {
    let mut draft = Draft::first(CLUSTER, "deals/", "acme", Vec::new());
    let mut swapped = file("bank", 1);
    swapped.value.key = file("rival", 1).value.key;
    for forged in [file_by("rival", "bank", 1), swapped] {
        assert_eq!(acme().add(&mut draft, forged), Err(Denial::RecipientNotSigned("bank".into())));
    }
    assert_eq!(keys(&draft), []);
}

#[test]
fn a_published_key_counts_if_the_owner_of_a_known_file_has_signed_it() {
    let newest = |it| acme().newest_key("bank", (vec![file("bank", 2)], &[].into()), Some(it));
    assert_eq!(newest(file("bank", 3)), Some(file("bank", 3)));
    let mut forged = file("bank", 3);
    forged.value.key = file("rival", 3).value.key;
    for lie in [file("bank", 1), forged, file_by("bank", "rival", 3)] {
        assert_eq!(newest(lie), Some(file("bank", 2)));
    }
}

#[test]
fn liars_who_invent_an_owner_cannot_introduce_its_key() {
    let mut owner = acme();
    let bank = owner.overview.governance.organizations.get_mut("bank").unwrap();
    bank.owner = Some(key("liar").public());
    for files in [Vec::new(), vec![file("bank", 1)]] {
        let known = (files, &[key("bank").public()].into());
        assert_eq!(owner.newest_key("bank", known, Some(file_by("liar", "bank", 2))), None);
    }
}

#[test]
fn a_founders_published_key_counts_until_a_file_introduces_another_owner() {
    let (founders, published) = ([key("bank").public()].into(), Some(file("bank", 3)));
    let newest = |files, founders| acme().newest_key("bank", (files, founders), published.clone());
    assert_eq!(newest(Vec::new(), &founders), published);
    // Liars deny that the founder was replaced, and its thief has published a key.
    assert_eq!(newest(vec![file_by("successor", "bank", 2)], &founders), None);
    let nobody = [].into();
    assert_eq!(newest(Vec::new(), &nobody), None);
}

#[test]
fn neither_a_replaced_key_nor_the_file_of_another_organization_is_a_partners_key() {
    let owner = view("acme", ALL, having_seen(&file("bank", 2))).unwrap();
    let files = vec![file("bank", 1), file("rival", 3)];
    assert_eq!(owner.newest_key("bank", (files, &[].into()), None), None);
}

#[test]
fn the_number_of_an_owners_key_never_goes_back_and_skips_that_of_a_predecessor() {
    let number =
        |seen, used, next| view("acme", ALL, having_seen(&seen)).unwrap().key_number(used, next);
    assert_eq!(acme().key_number(0, false), 1);
    assert_eq!(number(file("acme", 3), 0, false), 3);
    assert_eq!(number(file("acme", 3), 0, true), 4);
    assert_eq!(number(file("acme", 3), 5, false), 5);
    assert_eq!(number(file_by("former", "acme", 3), 0, false), 4);
}

#[test]
fn only_an_owner_of_the_sealing_organization_changes_a_seal() {
    let seal = seal(&generation(None, &["acme", "bank"], 0));
    let check = |owner, organizations| {
        view(owner, organizations, Seals::default()).unwrap().check_change(&seal)
    };
    assert_eq!(check("acme", ALL), Ok(()));
    assert_eq!(check("bank", ALL), Err(Denial::NotOwnerIn("acme".into()).to_string()));
    assert!(check("bank", &["bank"]).unwrap_err().contains("was expelled"));
}

#[test]
fn an_owner_does_not_build_on_a_generation_that_has_lost_its_removal() {
    let first = generation(None, ALL, 0);
    let second = generation(Some(&first), &["acme"], 0);
    let draft = acme().next_draft(&keyring_after("acme", &first, &second), "deals/").unwrap();
    assert_eq!(keys(&draft), [("acme", 1)]);
    let refused = acme().next_draft(&keyring_after("acme", &second, &first), "deals/");
    assert_eq!(refused.unwrap_err().cause, SealCause::WentBack(first.fingerprint()));
}

#[test]
fn an_owner_who_lacks_the_key_of_its_predecessor_is_told_where_to_get_it() {
    let keyless = keyring("rival", &generation(None, &["acme"], 0));
    let why =
        |owner: SealOwner| owner.next_draft(&keyless, "deals/").unwrap_err().cause.to_string();
    assert_eq!(why(acme()), "no key");
    assert!(why(view("heir", &["heir"], Seals::default()).unwrap()).starts_with("another owner"));
}

#[test]
fn a_renewal_drops_the_expelled_replaces_keys_and_adds_nobody() {
    let owner = view("acme", &["acme", "bank", "other"], Seals::default()).unwrap();
    let newest = vec![file("acme", 1), file("bank", 2), file("rival", 2), file("other", 2)];
    let renewed = owner.renew(after(&generation(None, ALL, 0)), newest).unwrap();
    assert_eq!(keys(&renewed), [("acme", 1), ("bank", 2)]);
}

#[test]
fn near_the_last_generation_a_renewal_only_removes() {
    let mut last = generation(None, ALL, 0);
    last.number = GENERATIONS_MAX - 1;
    last.secrets = vec![Digest::ZERO; last.number as usize];
    let owner = view("acme", &["acme", "bank"], Seals::default()).unwrap();
    let renewed = owner.renew(Draft::after(CLUSTER, &last, Vec::new()), vec![file("bank", 2)]);
    assert_eq!(keys(&renewed.unwrap()), [("acme", 1), ("bank", 1)]);
}

#[test]
fn keys_go_to_no_revoked_client_and_to_none_of_another_organization() {
    let entry = |name: &str| ClientEntry {
        key: key("client").public(),
        organization: name.into(),
        role: Role::Admin,
        prefix: Vec::new(),
    };
    assert_eq!(acme().stranger(Some(&entry("acme")), true), None);
    assert_eq!(acme().stranger(None, false), None);
    assert_eq!(acme().stranger(Some(&entry("bank")), false).unwrap(), "a client of \"bank\"");
    assert_eq!(acme().stranger(None, true).unwrap(), "a client that was revoked");
}

#[test]
fn a_seal_descends_only_by_an_unbroken_line_of_fingerprints() {
    let first = generation(None, ALL, 0);
    let [second, other] = [0, 1].map(|branch| generation(Some(&first), &["acme"], branch));
    let [third, other_third] = [&second, &other].map(|it| generation(Some(it), &["acme"], 0));
    let link = |it: &Generation| (it.fingerprint(), it.previous);
    assert!(descends(&seal(&third), &seal(&third), &[]));
    assert!(descends(&seal(&third), &seal(&first), &[link(&third), link(&second)]));
    assert!(!descends(&seal(&third), &seal(&first), &[link(&third)]));
    assert!(!descends(&seal(&third), &seal(&other), &[link(&third)]));
    assert!(!descends(&seal(&third), &seal(&other), &[link(&other_third)]));
}

#[test]
fn a_recipient_reads_a_value_and_an_outsider_keeps_its_envelope() {
    let first = generation(None, &["acme", "bank"], 0);
    let sealed = envelope(&first);
    assert_eq!(read(&keyring("bank", &first), KEY, &sealed), (b"410".to_vec(), false));
    assert_eq!(read(&keyring("rival", &first), KEY, &sealed), (sealed, true));
    assert_eq!(read(&keyring("rival", &first), b"news", b"plain"), (b"plain".to_vec(), false));
}

#[test]
fn an_envelope_that_was_moved_or_altered_stays_closed() {
    let first = generation(None, &["acme"], 0);
    let (keyring, mut sealed) = (keyring("acme", &first), envelope(&first));
    assert_eq!(read(&keyring, b"deals/8", &sealed), (sealed.clone(), true));
    *sealed.last_mut().unwrap() ^= 1;
    assert_eq!(read(&keyring, KEY, &sealed), (sealed, true));
}

#[test]
fn a_removed_recipient_reads_only_the_past_and_writes_nothing() {
    let first = generation(None, &["acme", "bank"], 0);
    let second = generation(Some(&first), &["acme"], 0);
    let mut bank = keyring("bank", &second);
    bank.learn_former_secrets(
        "deals/",
        first.unwrap(&encryption_key("bank", 1), &CLUSTER).unwrap(),
    );
    assert!(!read(&bank, KEY, &envelope(&first)).1 && read(&bank, KEY, &envelope(&second)).1);
    assert_eq!(bank.secrets_to_write(KEY).unwrap_err().cause, SealCause::NoKey("no key".into()));
}

#[test]
fn a_reader_asks_for_the_list_once_and_only_if_a_later_generation_may_help() {
    let first = generation(None, &["acme"], 0);
    let [known, later] =
        [&first, &generation(Some(&first), ALL, 0)].map(|it| [(KEY.to_vec(), envelope(it))]);
    let show = Operation::ShowGeneration { prefix: "deals/".into(), number: 1 };
    assert_eq!(missing(&Keyring::new(CLUSTER, list(&first), []), &known, true, true), Some(show));
    let bank = keyring("bank", &first);
    assert_eq!(missing(&bank, &known, true, false), None);
    assert_eq!(missing(&bank, &known, false, false), Some(Operation::ListSeals));
    assert_eq!(missing(&bank, &later, true, false), Some(Operation::ListSeals));
    assert_eq!(missing(&bank, &later, true, true), None);
}

#[test]
fn a_stale_read_cannot_take_a_seal_away() {
    let (old, mut new) = (Seals::default(), list(&generation(None, ALL, 0)));
    new.changed = Sequence(9);
    assert!(!replaces(&old, &new, true) && replaces(&new, &old, true));
    assert!(replaces(&old, &new, false) && !replaces(&new, &new, false));
}

#[test]
fn a_value_from_before_its_seal_is_never_shown_as_protected() {
    let first = generation(None, ALL, 0);
    let of = |key, value: &[u8], modified: Option<_>| {
        protection(&list(&first), key, value, modified.map(Revision))
    };
    assert_eq!(of(KEY, b"410", Some(5)), Protection::Plain);
    assert_eq!(of(KEY, b"410", Some(6)), Protection::Readable);
    assert_eq!(of(KEY, &envelope(&first), None), Protection::Unreadable);
    assert_eq!(of(b"news", &envelope(&first), None), Protection::Plain);
}

#[test]
fn no_plain_value_is_sent_under_a_seal_even_after_the_ledger_has_lost_it() {
    let mut keyring = keyring("acme", &generation(None, ALL, 0));
    let plain = Err(Withheld::Sealed(SealCause::Plain.under("deals/")));
    assert_eq!(keyring.check_outgoing(Outgoing::Put(KEY, b"410"), None), plain);
    keyring.set_list(Seals::default());
    assert_eq!(keyring.check_outgoing(Outgoing::Put(KEY, b"410"), None), plain);
    assert_eq!(keyring.check_outgoing(Outgoing::Put(b"news", b"410"), None), Ok(()));
}

#[test]
fn a_writer_who_names_its_readers_sends_nothing_that_others_could_read() {
    let first = generation(None, ALL, 0);
    let second = generation(Some(&first), &["acme", "bank"], 0);
    let named = readers(&["acme", "bank"]);
    let check = |newest, key, value: &[u8]| {
        keyring("acme", newest).check_outgoing(Outgoing::Put(key, value), Some(&named))
    };
    assert_eq!(check(&second, KEY, &envelope(&second)), Ok(()));
    let others = Withheld::OtherReaders("deals/7".into(), vec!["rival".into()]);
    assert_eq!(check(&first, KEY, &envelope(&first)), Err(others));
    assert_eq!(
        check(&second, KEY, &envelope(&first)),
        Err(Withheld::ForeignEnvelope("deals/7".into()))
    );
    assert_eq!(check(&second, b"deal/7", b"410"), Err(Withheld::Unsealed("deal/7".into())));
}

#[test]
fn nothing_is_encrypted_for_an_expelled_organization() {
    let keyring = keyring("bank", &generation(None, &["acme", "bank"], 0));
    let check =
        |expelled| keyring.check_recipients(KEY, &readers(&[expelled])).map_err(|it| it.cause);
    assert_eq!(check("rival"), Ok(()));
    assert_eq!(check("acme"), Err(SealCause::SealerExpelled("acme".into())));
    assert!(matches!(check("bank"), Err(SealCause::RecipientExpelled { .. })));
}

#[test]
fn a_home_with_a_key_sends_plain_values_only_under_its_public_prefixes() {
    let check = |key| Outgoing::Put(key, b"410").check_public([&b"news/"[..]].into_iter());
    assert_eq!(check(b"news/7"), Ok(()));
    assert_eq!(check(b"deal/7"), Err(Withheld::NotPublic("deal/7".into())));
}
