//! A client that visits the ledger now and then: it asks the replicas' real [`BrowseServer`]s for headers, weighs their
//! replies with the real [`HeaderClaims`], and makes receipts. The [`history_forgers`] reply first, and in a run
//! with a splicer a [`Tamperer`] changes every proof.
//!
//! A visit takes no time and has a generator of its own, so it changes no run.

use super::proof_queries::Prover;
use super::tampering::Tamperer;
use crate::adversary::history_forgers;
use crate::check::{Fact, Roles};
use crate::coverage::kinds;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use crate::keys;
use crate::node::Node;
use crate::random::Random;
use conclave_client_core::header_claims::{HeaderClaims, Mark, MarkedHeader};
use conclave_consensus::server::browse_server::BrowseServer;
use conclave_crypto::reached;
use conclave_crypto::signature::Signature;
use conclave_protocol::epoch_chain::{EpochChain, EpochLink};
use conclave_protocol::frames::browse_wire::{BlockEntry, Query, Reply};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::message::BlockHeader;
use conclave_protocol::receipt::{AnyReceipt, Facts, Receipt};
use conclave_protocol::state_proof::ProvenState;
use conclave_protocol::types::{ClientId, Epoch, RequestPosition, Sequence, Timestamp};

/// The name of the property that the visits check.
pub(crate) const NAME: &str = "proven means true";

/// Shortest and longest time between two visits, microseconds.
const PAUSE: (u64, u64) = (200_000, 2_000_000);

/// The receipts that are kept as pins for later ones.
const PINS_MAX: usize = 4;

/// The blocks that one visit proves by a checkpoint.
const RECEIPTS_PER_VISIT: usize = 3;

/// The visits of a run.
pub(super) struct Visitor {
    random: Random,
    next_at: u64,
    chain: EpochChain,
    pins: Vec<Receipt>,
    states: Vec<ProvenState>,
    tamperer: Option<Tamperer>,
    /// The true receipts of the present visit, with their facts.
    verified: Vec<(AnyReceipt, Facts)>,
}

impl Visitor {
    /// The visitor of this seed; `None` where replicas do not lie.
    pub(super) fn of(seed: u64, genesis: &Genesis, splices: bool) -> Option<Self> {
        let chain = genesis.faults().replicas_may_lie().then(|| EpochChain::new(genesis))?;
        let chain = chain.expect("keys made from seeds are usable");
        let random = Random::new(seed ^ u64::from_le_bytes(*b"browsing"));
        let tamperer = splices.then(|| Tamperer::new(random.clone().fork()));
        Some(Self {
            random,
            next_at: PAUSE.0,
            chain,
            pins: Vec::new(),
            states: Vec::new(),
            tamperer,
            verified: Vec::new(),
        })
    }

    pub(super) fn is_due(&self, now: u64) -> bool {
        now >= self.next_at
    }

    /// Looks at one block, and reports what is wrong.
    pub(super) fn visit<E: Simulated>(&mut self, fabric: &mut Fabric, nodes: &[Node<E>]) {
        self.next_at = fabric.now + self.random.between(PAUSE.0, PAUSE.1);
        let roles = fabric.checks.roles();
        let sound: Vec<_> = nodes.iter().filter(|it| it.is_up() && roles.is_sound(it.id)).collect();
        if let Err(what) = self.look(fabric, &sound) {
            fabric.checks.report(NAME, what, fabric.now);
        }
        for (receipt, facts) in &self.verified.split_off(0) {
            fabric.check(&Fact::Verified { receipt, facts });
        }
    }

    fn look<E: Simulated>(
        &mut self,
        fabric: &mut Fabric,
        sound: &[&Node<E>],
    ) -> Result<(), String> {
        for node in sound {
            self.learn_epochs(fabric.checks.roles(), node)?;
        }
        let Some(tip) = sound.iter().filter_map(|it| it.height()).max().filter(|it| it.0 > 0)
        else {
            return Ok(());
        };
        let height = Sequence(1 + self.random.below(tip.0));
        let replies = sound.iter().filter_map(|node| {
            let (header, signature) = node.attest(fabric, vec![height]).pop()?;
            Some((node.id, header, signature))
        });
        let replies: Vec<_> = replies.collect();
        // The check of agreement has compared each of these headers with the true ledger.
        let Some((_, truth, _)) = replies.first() else { return Ok(()) };
        let members = self.voters_in(fabric, truth.epoch);
        if let Some(proven) = self.weigh(&replies, &members)? {
            self.make_receipt(fabric.checks.roles(), sound, proven, &members)?;
        }
        self.refuse_misplaced(truth, &members)?;
        let node = sound[self.random.index(sound.len())];
        self.prove(fabric.checks.roles(), node, tip)
    }

    /// Asks one replica for proofs of values, and for receipts that its checkpoint proves.
    fn prove<E: Simulated>(
        &mut self,
        roles: &Roles,
        node: &Node<E>,
        tip: Sequence,
    ) -> Result<(), String> {
        let (tamperer, verified) = (self.tamperer.as_mut(), &mut self.verified);
        let mut prover = Prover { roles, chain: &self.chain, node, tamperer, verified };
        prover.prove_values(&mut self.random)?;
        prover.check_lowest_anchor()?;
        for _ in 0..RECEIPTS_PER_VISIT {
            // Another request than in the attested receipt, so that the splicer can move entries between the two kinds.
            if let Some(receipt) = node.unattested(Sequence(1 + self.random.below(tip.0)), 1) {
                prover.chain_receipt(&receipt, &self.pins, &mut self.states)?;
            }
        }
        let Some(newest) = self.pins.last() else { return Ok(()) };
        self.states.iter().try_for_each(|state| prover.attach(newest, state))
    }

    fn learn_epochs<E: Simulated>(&mut self, roles: &Roles, node: &Node<E>) -> Result<(), String> {
        let Some(Reply::EpochEnds(ends)) = node.browse(&Query::EpochEnds(self.chain.newest()))
        else {
            return Ok(());
        };
        for link in ends.iter().map(EpochLink::from) {
            self.tamperer.iter_mut().try_for_each(|it| it.link(roles, &self.chain, &link))?;
            let refused = |error| format!("an end of an epoch of r{} is refused: {error}", node.id);
            self.chain.extend(link).map_err(refused)?;
        }
        Ok(())
    }

    /// The members of an epoch, as the checks derive them.
    fn voters_in(&self, fabric: &Fabric, epoch: Epoch) -> Vec<Member> {
        fabric.checks.roles().epochs.voters(epoch.min(self.chain.newest())).members().to_vec()
    }

    /// Counts the forgers' replies and then the true ones. Returns the header if it is proven.
    fn weigh(
        &mut self,
        replies: &[(u16, BlockHeader, Signature)],
        members: &[Member],
    ) -> Result<Option<MarkedHeader>, String> {
        let (voters, truth) = (self.chain.members(), &replies[0].1);
        let (present, former): (Vec<_>, Vec<_>) =
            members.iter().partition(|it| voters.contains(it));
        let f = (voters.members().len() - 1) / 3;
        let lying = &present[..self.random.index(f.min(present.len()) + 1)];
        let (forged, mut claims) =
            (history_forgers::with_other_results(truth), HeaderClaims::default());
        for liar in former.iter().chain(lying) {
            let signature = history_forgers::attestation(&forged, liar);
            for _ in 0..2 {
                claims.count(&self.chain, liar, forged.clone(), signature);
            }
        }
        if former.len() + lying.len() > (members.len() - 1) / 3 {
            reached!("f+1 earlier members attest a forged block");
        }
        let is_honest = |it: &&Member| !former.iter().chain(lying).any(|liar| liar.id == it.id);
        let mut honest = 0;
        for voter in voters.members().iter().filter(is_honest) {
            if let Some((_, header, signature)) = replies.iter().find(|it| it.0 == voter.id.0) {
                claims.count(&self.chain, voter, header.clone(), *signature);
                honest += 1;
            }
        }
        let (height, best) = (truth.height, claims.best().filter(|it| it.mark > Mark::Reported));
        if let Some(forged) = best.as_ref().filter(|it| it.header != *truth) {
            return Err(format!("a forged block {height} is {}", forged.mark));
        }
        if let Some(accused) = claims.liars().find(is_honest) {
            return Err(format!("r{} is a suspect for the true block {height}", accused.id));
        }
        if best.is_none() && honest > f && truth.epoch <= self.chain.newest() {
            return Err(format!("{honest} voters name block {height}, and it is not agreed"));
        }
        Ok(best.filter(|it| it.mark == Mark::Proven))
    }

    /// Makes the receipt of a request, which has to agree with all earlier ones, while a copy that its
    /// signers date after a later receipt must not.
    fn make_receipt<E: Simulated>(
        &mut self,
        roles: &Roles,
        sound: &[&Node<E>],
        MarkedHeader { header, attestations, .. }: MarkedHeader,
        members: &[Member],
    ) -> Result<(), String> {
        let (genesis, height) = (&roles.genesis, header.height);
        let Some(bare) = sound.iter().find_map(|node| node.unattested(height, 0)) else {
            return Ok(());
        };
        let epochs = self.chain.links_before(header.epoch).to_vec();
        let receipt = Receipt { header, attestations, epochs, ..bare };
        let pins = Vec::from_iter(self.pins.iter().cloned().map(AnyReceipt::Attested));
        let attested = AnyReceipt::Attested(receipt.clone());
        let facts = attested.verify(genesis, &pins);
        let facts =
            facts.map_err(|error| format!("the receipt of block {height} is refused: {error}"))?;
        self.verified.push((attested, facts));
        reached!("a browser makes a receipt");
        self.tamperer.iter_mut().try_for_each(|it| it.attested(roles, &receipt))?;
        if let Some(pin) = self.pins.iter().find(|pin| pin.header.height > height.next()) {
            let mut late = receipt.clone();
            late.header.timestamp = Timestamp(pin.header.timestamp.0 + 1);
            let signers = members.iter().take(receipt.attestations.len());
            let attest = |it: &Member| (it.id, history_forgers::attestation(&late.header, it));
            late.attestations = signers.map(attest).collect();
            if late.verify_against(genesis, std::slice::from_ref(pin)).is_ok() {
                return Err(format!("a receipt of block {height} may be dated after a later pin"));
            }
        }
        if self.pins.len() == PINS_MAX {
            self.pins.remove(self.random.index(PINS_MAX));
        }
        self.pins.push(receipt);
        Ok(())
    }

    /// Lets all members of a true header, if they have been replaced since, sign what cannot be true.
    fn refuse_misplaced(&self, truth: &BlockHeader, members: &[Member]) -> Result<(), String> {
        let links = self.chain.links_before(Epoch(u64::MAX));
        let end: Option<&EpochLink> = links.iter().find(|it| it.header.epoch >= truth.epoch);
        let Some(end) = end.filter(|_| truth.next_epoch == truth.epoch) else { return Ok(()) };
        reached!("former members sign outside their epoch");
        for (fault, header) in history_forgers::misplaced(truth, &end.header) {
            let Ok(mut signers) = self.chain.signers(&header) else { continue };
            for member in members {
                let _ = signers.attest(member.id, history_forgers::attestation(&header, member));
            }
            if signers.attested().is_some() {
                return Err(format!("former members prove a header {fault}"));
            }
        }
        if history_forgers::with_other_state(end, members).prove(&self.chain).is_ok() {
            return Err("former members prove another state at their end".to_owned());
        }
        Ok(())
    }
}

impl<E: Simulated> Node<E> {
    /// The headers that it attests to a browser, after the checks have seen them.
    pub(crate) fn attest(
        &self,
        fabric: &mut Fabric,
        heights: Vec<Sequence>,
    ) -> Vec<(BlockHeader, Signature)> {
        let Some(Reply::Attest(attested)) = self.browse(&Query::Attest(heights)) else {
            return Vec::new();
        };
        for (header, _) in &attested {
            fabric.saw(&Fact::Attested { replica: self.id, header });
        }
        attested
    }

    /// A request of a block as a receipt that nothing proves yet. It is always the same for one `turn`.
    fn unattested(&self, height: Sequence, turn: usize) -> Option<Receipt> {
        let query = Query::Block { from: RequestPosition { height, index: 0 }, limit: 64 };
        let Reply::Block { entries, .. } = self.browse(&query)? else { return None };
        let at = (height.0 as usize + turn).checked_rem(entries.len())?;
        let BlockEntry { request, result, path, .. } = entries.into_iter().nth(at)?;
        let header = self.linked_header(height)?;
        Some(Receipt {
            request,
            result,
            path,
            header,
            attestations: Vec::new(),
            epochs: Vec::new(),
        })
    }

    /// A header that has to be true. Those below a gap may be left from a damaged ledger.
    pub(super) fn linked_header(&self, height: Sequence) -> Option<BlockHeader> {
        self.process.as_ref()?.reader.linked_header(height).expect("memory can be read")
    }

    /// Its reply to a client's query, while it runs.
    pub(crate) fn browse(&self, query: &Query) -> Option<Reply> {
        self.browse_as(&keys::client(0).public(), query)
    }

    pub(crate) fn browse_as(&self, asker: &ClientId, query: &Query) -> Option<Reply> {
        let process = self.process.as_ref()?;
        kinds::note(|| query);
        let mut server = BrowseServer::open(process.reader.clone()).expect("memory can be read");
        Some(
            server
                .serve(Some(asker), query, process.is_rejoining())
                .expect("memory can be read")
                .reply,
        )
    }
}
