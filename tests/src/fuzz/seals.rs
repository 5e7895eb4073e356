//! Envelopes, generations, announcements, and the files that go with sealed prefixes.

use super::{FuzzTarget, FuzzVerdict, encoded};
use conclave_config::home::recipient_file;
use conclave_config::saved_seal::SavedSeal;
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_crypto::envelope::{Envelope, Opening, Secret};
use conclave_crypto::{Digest, SecretKey, Signed};
use conclave_protocol::frames::seal_wire::SealAnnouncement;
use conclave_protocol::governance::InForce;
use conclave_protocol::governance::extended::{Operation, Reply};
use conclave_protocol::governance::seals::{Generation, Recipient, Seal, Seals};
use conclave_protocol::receipt::Disclosure;
use conclave_protocol::sealing::Draft;
use conclave_protocol::wire;
use std::path::Path;

const CLUSTER: Digest = Digest::ZERO;

pub(super) fn targets() -> Vec<FuzzTarget> {
    let owner = SecretKey::from_seed([1; 32]);
    let key = EncryptionKey::of_owner(&owner, &CLUSTER, 1).expect("it is not in an agent");
    let recipient =
        Signed::sign(Recipient::new("acme".to_owned(), 1, &key, owner.public()), &owner, &CLUSTER);
    let mut draft = Draft::first(CLUSTER, "deals/", "acme", Vec::new());
    draft.add(recipient.clone(), &Seals::default(), |_, _| true).expect("its owner has signed it");
    let generation =
        draft.generation(owner.public(), &mut || [2; 32]).expect("it is within the limits");
    let mut seals = Seals::default();
    seals.prefixes.push(Seal::of(&generation, Default::default()));
    let signed = Signed::sign(generation, &owner, &CLUSTER);
    let show = Operation::ShowGeneration { prefix: "deals/".to_owned(), number: 1 };
    let mut in_force = InForce::default();
    in_force.versions.insert("bank".to_owned(), 2);
    in_force.expelled.insert("globex".to_owned());
    let announcements = [Vec::new(), wire::encode(&in_force)]
        .map(|rest| [&b"S"[..], &[7; 80], &rest].concat())
        .into();
    vec![
        encoded("seal-operation", &[Operation::AddGeneration(Box::new(signed.clone())), show]),
        encoded("seal-reply", &[Reply::Seals(seals), Reply::Generation(Box::new(signed.clone()))]),
        FuzzTarget::new("seal-announcement", announcements, |input| {
            SealAnnouncement::decode(input)
                .map_or(FuzzVerdict::Refused, |it| FuzzVerdict::Accepted(it.encode(true)))
        }),
        envelopes(),
        wraps(&signed.value, key),
        file("recipient-file", &[&recipient_file::text(&recipient, &CLUSTER)], move |text| {
            let read = recipient_file::parse(Path::new("file"), text, &CLUSTER);
            read.inspect(|it| assert_eq!(*it, recipient)).is_ok()
        }),
        file(
            "saved-seal",
            &[&SavedSeal { cluster: CLUSTER, generation: signed.clone() }.line()],
            move |text| {
                SavedSeal::parse(text.as_bytes())
                    .inspect(|it| assert_eq!(it.generation, signed))
                    .is_some()
            },
        ),
        disclosures(),
    ]
}

/// Whatever opens is the value that was sealed.
fn envelopes() -> FuzzTarget {
    let (secret, opening) = (Secret::new([3; 32]), Opening::new([4; 32], b"410".to_vec()));
    FuzzTarget::new("envelope", vec![secret.seal(b"k", &opening)], move |input| {
        let opened = Envelope::parse(input).and_then(|it| it.open(&secret, b"k"));
        taken(opened.inspect(|it| assert_eq!(*it, opening)).is_some())
    })
}

fn wraps(generation: &Generation, key: EncryptionKey) -> FuzzTarget {
    let target = FuzzTarget::new("generation", vec![wire::encode(generation)], move |input| {
        let generation = wire::decode::<Generation>(input, wire::FRAME_BYTES_MAX).ok();
        taken(
            generation
                .is_some_and(|it| it.check_form().is_ok() & it.unwrap(&key, &CLUSTER).is_some()),
        )
    });
    FuzzTarget { allocates_freely: true, ..target }
}

/// Whatever verifies discloses the one true value.
fn disclosures() -> FuzzTarget {
    let genesis = include_str!("../../vectors/disclosures/genesis.toml");
    let genesis =
        conclave_config::genesis::parse(Path::new("genesis.toml"), genesis).expect("it is valid");
    let seeds = [
        include_str!("../../vectors/disclosures/put.json"),
        include_str!("../../vectors/disclosures/row.json"),
    ];
    file("disclosure", &seeds, move |text| {
        let verified = Disclosure::from_json(text)
            .ok()
            .flatten()
            .filter(|it| it.verify(&genesis, &[]).is_ok());
        verified
            .inspect(|it| {
                assert_eq!((&it.key[..], &it.opening.value[..]), (&b"deals/7"[..], &b"410"[..]))
            })
            .is_some()
    })
}

fn file(
    name: &'static str,
    seeds: &[&str],
    is_valid: impl Fn(&str) -> bool + 'static,
) -> FuzzTarget {
    let corpus = seeds.iter().map(|seed| seed.as_bytes().to_vec()).collect();
    let target = FuzzTarget::new(name, corpus, move |input| {
        taken(str::from_utf8(input).is_ok_and(&is_valid))
    });
    FuzzTarget { text: true, allocates_freely: true, ..target }
}

fn taken(is_valid: bool) -> FuzzVerdict {
    if is_valid { FuzzVerdict::Taken } else { FuzzVerdict::Refused }
}
