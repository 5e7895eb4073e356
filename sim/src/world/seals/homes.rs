//! Gives real keyrings the generations of a run, and then the lists and values that liars, a restore or a cheating writer would
//! produce.

use crate::fabric::Fabric;
use crate::keys;
use crate::operators::sealer::{PREFIX, Party, Sealer, force};
use crate::random::Random;
use conclave_crypto::digest::Digest;
use conclave_crypto::envelope::{Opening, Secret};
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::extended::Operation;
use conclave_protocol::governance::seals::{Generation, Seal, Seals};
use conclave_protocol::kv::Transaction;
use conclave_protocol::sealing::{Draft, Keyring, Outgoing};

const PRICE: &[u8] = b"410";

/// The keyring of a client of this organization.
#[derive(Clone)]
struct Home<'a> {
    party: &'a Party,
    cluster: Digest,
    keyring: Keyring,
}

/// Returns the newest secret, or the first rule that a keyring breaks.
pub(super) fn try_all(
    sealer: &Sealer,
    fabric: &Fabric,
    random: &mut Random,
) -> Result<Secret, String> {
    let (cluster, all, key) = (fabric.cluster, &sealer.generations[..], key());
    let newest = &all.last().expect("the prefix is sealed").value;
    let secrets =
        sealer.own.unwrap(newest, &cluster).ok_or("the owner cannot unwrap its own secrets")?;
    let secret = secrets.last().expect("a generation has a secret").clone();

    let mut own = Home::new(&sealer.own, cluster);
    own.write(&all[..1]).ok_or("a recipient cannot write")?;
    let envelope = own.write(all).ok_or("a recipient cannot follow the generations")?;
    let read = |value: &[u8]| own.keyring.open(&key, value).ok().flatten().map(|it| it.value);
    require(
        envelope != PRICE && read(&envelope).as_deref() == Some(PRICE),
        "a recipient cannot read its own value",
    )?;
    let [shown, committed] = [PRICE, b"390"].map(|value| Opening::new([1; 32], value.to_vec()));
    require(
        read(&secret.encrypt(&committed.commitment(&key), &shown)).is_none(),
        "a reader accepts a value that differs from its commitment",
    )?;
    let readers = [sealer.own.name.clone()].into();
    require(
        own.keyring.check_outgoing(Outgoing::Put(&key, &envelope), Some(&readers)).is_ok()
            == (newest.wraps.len() == 1),
        "a client does not keep to the readers that it has named",
    )?;
    try_takeover(sealer, cluster, random)?;
    let compare = Transaction::compare_and_swap(key.clone(), Some(PRICE.to_vec()), envelope);
    require(
        own.keyring.check_examined(&compare).is_err(),
        "a client sends the value that it expects",
    )?;
    let outsider = Party { name: "outsider".to_owned(), owner: keys::client(0) };
    require(
        Home::new(&outsider, cluster).write(all).is_none(),
        "a client without a key sends its value",
    )?;

    let mut next = |signer: &Party| {
        let generation =
            sealer.next_draft().generation(signer.owner.public(), &mut || random.bytes());
        generation.expect("it is within the limits")
    };
    require(
        next(&sealer.own).secrets != next(&sealer.own).secrets,
        "two attempts have the same secret",
    )?;
    for (signer, what) in [
        (&sealer.own, "a generation that its signer did not sign"),
        (&outsider, "a generation of another signer"),
    ] {
        let forged = Signed::sign(next(signer), &outsider.owner, &cluster);
        require(
            own.clone().write(&[all, &[forged]].concat()).is_none(),
            &format!("a client writes under {what}"),
        )?;
    }
    require(
        own.write(&all[..all.len() - 1]).is_none(),
        "a client writes after the ledger has lost a generation",
    )?;
    Ok(secret)
}

/// A new home writes under a takeover only once it has accepted that.
fn try_takeover(
    Sealer { own, generations, .. }: &Sealer,
    cluster: Digest,
    random: &mut Random,
) -> Result<(), String> {
    let last = &generations.last().expect("the prefix is sealed").value;
    let mut draft = Draft::taking_over(cluster, last, &own.name);
    force(&mut draft, own.recipient(&cluster, 1));
    let takeover = draft
        .generation(own.owner.public(), &mut || random.bytes())
        .expect("it is within the limits");
    let (seal, listed) =
        (Seal::of(&takeover, Default::default()), [Signed::sign(takeover, &own.owner, &cluster)]);
    let mut home = Home::new(own, cluster);
    require(home.write(&listed).is_none(), "a new home trusts a takeover")?;
    home.keyring.accept_takeovers(&seal);
    require(home.write(&listed).is_some(), "a home cannot accept a takeover")
}

impl<'a> Home<'a> {
    fn new(party: &'a Party, cluster: Digest) -> Self {
        Self { party, cluster, keyring: Keyring::new(cluster, Seals::default(), []) }
    }

    /// The bytes that it would send for the price, if the replicas told it of these generations.
    fn write(&mut self, generations: &[Signed<Generation>]) -> Option<Vec<u8>> {
        let (mut list, key) = (Seals::default(), key());
        list.prefixes.extend(generations.last().map(|it| Seal::of(&it.value, Default::default())));
        self.keyring.set_list(list);
        while let Some(Operation::ShowGeneration { number, .. }) =
            self.keyring.missing_to_write(&key)
        {
            let signed = generations.iter().find(|it| it.value.number == number)?;
            let secrets = self.party.unwrap(&signed.value, &self.cluster).ok_or_else(String::new);
            self.keyring.learn(signed.clone(), secrets).ok()?;
        }
        let mut value = PRICE.to_vec();
        self.keyring.seal((&key, &mut value), usize::MAX, &mut || [2; 32]).ok().map(|()| value)
    }
}

fn key() -> Vec<u8> {
    format!("{PREFIX}price").into_bytes()
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.to_owned()) }
}
