//! Has the replicas' real servers sign an extract, verifies it, and then tries to forge it in each way that the verifier must refuse.

use conclave_client_core::signature_tally::{Round, SignatureTally};
use conclave_consensus::server::past_server::PastServer;
use conclave_crypto::reached;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::storage::Storage;
use conclave_protocol::epoch_chain::{EpochChain, EpochLink};
use conclave_protocol::frames::past_wire::{Query, Reply, SignedQuery};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::past::{Change, Scope};
use conclave_protocol::receipt::Demand;
use conclave_protocol::receipt::extract::{ExtractError, ExtractReader, Head, SignedPage};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire;
use std::time::Duration;

/// After so many pages the others are as long as they can be, since each costs signatures.
const SHORT_PAGES: usize = 3;

/// A sound voter.
pub(super) struct Signer<S> {
    pub(super) id: ReplicaId,
    pub(super) server: PastServer<S, MemoryStorage>,
}

/// The parts of a file.
#[derive(Clone)]
struct Extract {
    head: Head,
    pages: Vec<SignedPage>,
}

/// The members that these ends of epochs prove.
pub(super) fn chain(genesis: &Genesis, ends: &[EpochEnd]) -> Option<EpochChain> {
    let mut chain = EpochChain::new(genesis).ok()?;
    ends.iter()
        .try_for_each(|end| chain.extend(EpochLink::from(end)).map(drop))
        .ok()
        .map(|()| chain)
}

/// The changes that an extract proves; `None` if these signers give none. Its first pages have up to `limit` of them.
pub(super) fn check<S: Storage>(
    genesis: &Genesis,
    chain: &EpochChain,
    (scope, limit): (Scope, u32),
    signers: &mut [Signer<S>],
) -> Result<Option<Vec<Change>>, String> {
    if signers.len() < chain.members().sizes().f_plus_one() {
        return Ok(None);
    }
    let Some(extract) = sign(chain, (&scope, limit), signers)? else { return Ok(None) };
    let changes =
        extract.verify(genesis).map_err(|error| format!("a true extract is refused: {error}"))?;
    reached!("an extract is verified");
    for (what, forged) in extract.forgeries() {
        if forged.verify(genesis).is_ok() {
            return Err(format!("an extract is accepted {what}"));
        }
    }
    let (mut backdated, mut misdated) = (scope.clone(), scope);
    backdated.end.before.iter_mut().for_each(|it| it.timestamp.0 ^= 1);
    misdated.end.date.iter_mut().for_each(|(time, _)| time.0 += 1);
    let is_dated = misdated.end.date.is_some();
    for scope in [backdated].into_iter().chain(is_dated.then_some(misdated)) {
        if sign(chain, (&scope, u32::MAX), signers)?.is_some() {
            return Err(format!("sound voters sign the false time of {:?}", scope.end));
        }
    }
    Ok(Some(changes))
}

/// Each signer would choose another end for the first pages, so the client has to fix it.
fn sign<S: Storage>(
    chain: &EpochChain,
    (scope, limit): (&Scope, u32),
    signers: &mut [Signer<S>],
) -> Result<Option<Extract>, String> {
    let (voters, mut pages, mut start) = (chain.members(), Vec::new(), None);
    while pages.is_empty() || start.is_some() {
        let limit = if pages.len() < SHORT_PAGES { limit } else { u32::MAX };
        let query =
            SignedQuery { voters: voters.digest(), scope: scope.clone(), start, end: None, limit };
        let mut tally = SignatureTally::new(query, chain.cluster(), voters);
        let page = loop {
            for (more, Signer { id, server }) in (0..).zip(signers.iter_mut()) {
                if !tally.lacks(*id) {
                    continue;
                }
                let query =
                    SignedQuery { limit: limit.saturating_add(more), ..tally.query().clone() };
                let (reply, _) = server
                    .serve(&Query::Signed(Box::new(query)), true)
                    .expect("memory can be read");
                let Reply::Signed(page, signature) = reply else { return Ok(None) };
                // A replica may still run with the key that it has just rotated.
                if !tally.count(*id, (page, signature), Duration::ZERO) {
                    return Ok(None);
                }
            }
            match tally.end_round() {
                Round::Signed(_, page) => break page,
                Round::Shortened => reached!("a client fixes the end of an extract's page"),
                Round::Disputed => return Err("sound voters sign different pages".to_owned()),
            }
        };
        start = page.next.clone();
        pages.push(page);
    }
    let (epochs, signers) =
        (chain.links_before(chain.newest()).to_vec(), signers.iter().map(|it| it.id).collect());
    Ok(Some(Extract {
        head: Head { cluster: chain.cluster(), epochs, scope: scope.clone(), signers },
        pages,
    }))
}

impl Extract {
    fn verify(&self, genesis: &Genesis) -> Result<Vec<Change>, ExtractError> {
        let file = Vec::from_iter(
            self.head
                .to_bytes()
                .into_iter()
                .chain(self.pages.iter().flat_map(SignedPage::to_bytes)),
        );
        let (mut reader, mut all) =
            (ExtractReader::open(&file[..], genesis, &[], &Demand::default())?, Vec::new());
        while let Some((changes, _)) = reader.next_page()? {
            all.extend(changes);
        }
        Ok(all)
    }

    /// Returns the altered copies that somebody who passes the file on could make.
    fn forgeries(&self) -> Vec<(&'static str, Self)> {
        let mut all = Vec::new();
        let mut forge = |what, is_possible: bool, change: &dyn Fn(&mut Self)| {
            if is_possible {
                let mut forged = self.clone();
                change(&mut forged);
                all.push((what, forged));
            }
        };
        let (has_pages, nothing) = (self.pages.len() > 1, wire::encode(&Vec::<Change>::new()));
        forge("without its first page", has_pages, &|it| drop(it.pages.remove(0)));
        forge("without its later pages", has_pages, &|it| {
            it.pages.truncate(1);
            it.pages[0].next = None;
        });
        forge("without the rows of a page", self.pages[0].changes != nothing, &|it| {
            it.pages[0].changes.clone_from(&nothing)
        });
        forge("for another prefix", true, &|it| it.head.scope.key.push(b'x'));
        forge("with f signers", true, &|it| {
            it.head.signers.pop();
            it.pages.iter_mut().for_each(|page| page.signatures.truncate(it.head.signers.len()));
        });
        forge("without its last change of members", !self.head.epochs.is_empty(), &|it| {
            drop(it.head.epochs.pop())
        });
        all
    }
}
