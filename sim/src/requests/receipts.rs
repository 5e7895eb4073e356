//! Makes receipts of drawn requests, and proofs of values. The voters' keys sign whatever the one ledger has executed.

use crate::adversary::history_forgers::{attestation, certificate};
use crate::check::Roles;
use crate::random::Random;
use conclave_ledger::blocks::StateAt;
use conclave_ledger::executor::Executed;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_protocol::epoch_chain::{EpochChain, EpochLink};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{BlockHeader, Checkpoint, SignedRequest};
use conclave_protocol::receipt::{AnyReceipt, CertifiedReceipt, Receipt, ValueProof};
use conclave_protocol::state_proof::{ProvenState, RowName, StateProof};
use conclave_protocol::tagged;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Sequence;

/// The requests that are proven at a checkpoint.
const RECEIPTS_PER_CHECKPOINT: usize = 8;

/// The requests of a run, and the checkpoint at its last block, if that has one.
pub(super) struct Receipts {
    chain: EpochChain,
    /// Receipts that nothing proves yet: of all requests, and of the calls that share a block with governance.
    unproven: [Vec<Receipt>; 2],
    checkpoint: Option<(TransferTarget, StateAt)>,
}

impl Receipts {
    /// `None` where replicas do not lie, and so sign no checkpoints.
    pub(super) fn of(genesis: &Genesis) -> Option<Self> {
        let chain = genesis.faults().replicas_may_lie().then(|| EpochChain::new(genesis))?;
        let chain = chain.expect("keys made from seeds are usable");
        Some(Self { chain, unproven: Default::default(), checkpoint: None })
    }

    pub(super) fn follow(&mut self, block: &Executed, storage: &MemoryStorage, roles: &Roles) {
        let (header, requests) = (&block.header, &block.batch.requests);
        let governs = requests.iter().any(|it| it.has_tag(tagged::GOVERNANCE));
        for (index, (request, result)) in requests.iter().zip(&block.results).enumerate() {
            let is_rare = governs && request.has_tag(tagged::APPLICATION);
            self.unproven[usize::from(is_rare)].push(Receipt {
                request: SignedRequest::clone(request),
                result: result.outcome.clone(),
                path: block.tree.path(index),
                header: header.clone(),
                attestations: Vec::new(),
                epochs: Vec::new(),
            });
        }
        self.checkpoint = None;
        let Some(job) = &block.checkpoint else { return };
        let done = job.run(storage).expect("memory can be written").expect("no job becomes void");
        let state = job.state(storage).expect("memory can be read").expect("the job is new");
        let (epoch, height, state_root) = (header.epoch, header.height, done.state_root);
        let quorum = &roles.epochs.voters(epoch).members()[..roles.epochs.quorum(epoch)];
        let checkpoint = Checkpoint { epoch, height, header: block.hash, state_root };
        let certificate = certificate(checkpoint, quorum, &header.cluster);
        if let Some(next) = done.next {
            let (header, certificate) = (header.clone(), certificate.clone());
            let link = EpochLink { header, certificate, members: next.membership.members };
            self.chain.extend(link).expect("a quorum has signed the end");
        }
        self.checkpoint = Some((TransferTarget { header: header.clone(), certificate }, state));
    }

    /// After a checkpoint: receipts of some requests, with attestations and with a chain of `headers`, and the proof of `key`.
    pub(super) fn draw(
        &mut self,
        key: &[u8],
        headers: &[BlockHeader],
        roles: &Roles,
        random: &mut Random,
    ) -> Vec<AnyReceipt> {
        let Some((checkpoint, state)) = self.checkpoint.take() else { return Vec::new() };
        let prove = |names: &[RowName]| -> ProvenState {
            let rows = names.iter().map(|it| state.prove_row(it).expect("memory can be read"));
            let proof = StateProof { checkpoint: checkpoint.clone(), rows: rows.collect() };
            proof.verify(&self.chain, names, Sequence(0)).expect("the state is the certified one")
        };
        let value = ValueProof::new(key, &prove(&[RowName::Store(key.to_vec())]), &self.chain);
        let mut drawn = Vec::from_iter(value.map(AnyReceipt::Value));
        for turn in 0..RECEIPTS_PER_CHECKPOINT {
            let unproven = &mut self.unproven[turn % 2];
            if unproven.is_empty() {
                continue;
            }
            let bare = unproven.swap_remove(random.index(unproven.len()));
            let header = bare.header.clone();
            drawn.push(if random.chance(200) {
                let voters = roles.epochs.voters(header.epoch).members().iter();
                let signers = voters.take(roles.epochs.f(header.epoch) + 1);
                let attestations = signers.map(|it| (it.id, attestation(&header, it))).collect();
                let epochs = self.chain.links_before(header.epoch).to_vec();
                AnyReceipt::Attested(Receipt { attestations, epochs, ..bare })
            } else {
                let above =
                    headers[header.height.0 as usize..checkpoint.height().0 as usize].to_vec();
                let state = prove(&bare.row_names());
                AnyReceipt::Certified(CertifiedReceipt::chained(bare, above, &state, &self.chain))
            });
        }
        drawn
    }
}
