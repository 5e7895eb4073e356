use super::*;
use conclave_crypto::signature::Signed;
use conclave_ledger::fixture::open;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_protocol::fixture::{genesis, key};
use conclave_protocol::membership::{Member, membership_change_digest};
use conclave_protocol::message::{
    Batch, BatchChange, BlockHeader, Checkpoint, CheckpointCertificate, CheckpointVote, Configure,
};
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{Epoch, Timestamp};

type Host = TransferHost<MemoryStorage>;

/// A quorum of the genesis, and one of the members that replace all of them.
const OLD: &[u8] = &[0, 1, 2];
const NEW: &[u8] = &[4, 5, 6];

/// A host whose ledger has only these ends, and which looks for a state among the new members.
fn searching(faults: Faults, stored: &[EpochEnd]) -> Host {
    let (storage, genesis) = (Arc::new(MemoryStorage::new()), genesis());
    let mut ledger = open(&storage);
    ledger.store_epoch_ends(stored).unwrap();
    let keys = MemberKeys::new(genesis.membership.members.clone(), faults).unwrap();
    let members = (genesis.membership.clone(), Arc::new(keys));
    let check = Box::new(|_: &_, _: &_| Ok(()));
    let mut host = TransferHost::new(storage, ledger.reader(), members, genesis.cluster(), check);
    host.set_peers((4..8).map(ReplicaId));
    host.handle(TransferTask::Fetch(Sequence(20), FetchNumber(1)), 0);
    while host.poll().unwrap().is_some() {}
    host
}

fn say(host: &mut Host, from: u16, message: TransferMessage) -> Vec<TransferOutput> {
    host.on_message(ReplicaId(from), TransferMessage::decode(&message.encode()).unwrap(), 0)
        .unwrap();
    std::iter::from_fn(|| host.poll().unwrap()).collect()
}

fn header(epoch: u64, height: u64) -> BlockHeader {
    let membership =
        if epoch == 0 { genesis().membership.digest() } else { end(&[]).header.membership };
    let (epoch, zero) = (Epoch(epoch), Digest::ZERO);
    BlockHeader {
        cluster: genesis().cluster(),
        epoch,
        height: Sequence(height),
        parent: zero,
        timestamp: Timestamp(0),
        batch: zero,
        results_root: zero,
        membership,
        next_epoch: epoch,
    }
}

fn certificate(header: &BlockHeader, signers: &[u8]) -> CheckpointCertificate {
    let BlockHeader { epoch, height, .. } = *header;
    let checkpoint = Checkpoint { epoch, height, header: header.hash(), state_root: header.hash() };
    let sign = |id: u8| {
        let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica: ReplicaId(id.into()) };
        (vote.replica, Signed::sign(vote, &key(id), &header.cluster).signature)
    };
    CheckpointCertificate { signatures: signers.iter().copied().map(sign).collect(), checkpoint }
}

fn target(epoch: u64, signers: &[u8]) -> TransferMessage {
    let header = header(epoch, 30);
    let certificate = certificate(&header, signers);
    TransferMessage::Target(Some(Box::new(TransferTarget { header, certificate })))
}

/// The end of epoch 0 at height 10.
fn end(signers: &[u8]) -> EpochEnd {
    let genesis = genesis();
    let template = &genesis.membership.members[0];
    let member =
        |id: u8| Member { id: ReplicaId(id.into()), key: key(id).public(), ..template.clone() };
    let members = (4..8).map(member).collect();
    let change =
        BatchChange::Configure(Configure { pending: 1, members, limits: genesis.limits.clone() });
    let next = change.next(&genesis.membership).unwrap();
    let batch = Arc::new(Batch::new(Timestamp(0), false, Some(change), Vec::new()));
    let membership = membership_change_digest(&genesis.membership.digest(), &next.members);
    let header =
        BlockHeader { batch: batch.digest(), membership, next_epoch: next.epoch, ..header(0, 10) };
    EpochEnd { certificate: certificate(&header, signers), header, next, batch }
}

fn is_refusal(outputs: &[TransferOutput]) -> bool {
    matches!(outputs, [TransferOutput::Note(TransferNote::TargetRefused { .. })])
}

#[test]
fn a_joiner_stores_the_ends_of_epochs_before_it_fetches_from_todays_members() {
    let mut joiner = searching(Faults::Crash, &[]);
    let outputs = say(&mut joiner, 4, target(1, &[]));
    let [TransferOutput::Send { message: question, .. }] = &outputs[..] else {
        panic!("{outputs:?}")
    };
    assert!(!joiner.has_target());
    let outputs = say(&mut searching(Faults::Crash, &[end(&[])]), 7, question.clone());
    let [TransferOutput::Send { message: reply, .. }] = &outputs[..] else { panic!("{outputs:?}") };
    let outputs = say(&mut joiner, 4, reply.clone());
    assert!(
        matches!(&outputs[0], TransferOutput::Ledger(LedgerTask::EpochEnds(it)) if *it == [end(&[])])
    );
    assert!(joiner.has_target());
}

#[test]
fn an_end_that_does_not_follow_from_its_batch_is_refused_and_holds_up_no_other_peer() {
    let mut other_primary = end(&[]);
    other_primary.next.first += 1;
    let mut other_batch = end(&[]);
    other_batch.batch =
        Arc::new(Batch::new(Timestamp(1), false, end(&[]).batch.change.clone(), vec![]));
    for forged in [other_primary, other_batch] {
        let mut joiner = searching(Faults::Crash, &[]);
        say(&mut joiner, 4, target(1, &[]));
        say(&mut joiner, 5, target(1, &[]));
        assert!(is_refusal(&say(&mut joiner, 4, TransferMessage::EpochEnds(vec![forged]))));
        assert!(!joiner.has_target());
        say(&mut joiner, 5, TransferMessage::EpochEnds(vec![end(&[])]));
        assert!(joiner.has_target());
    }
}

#[test]
fn where_replicas_may_lie_a_target_waits_for_the_ends_that_the_engine_stores() {
    let mut joiner = searching(Faults::Byzantine, &[]);
    assert!(say(&mut joiner, 4, target(1, NEW)).is_empty());
    assert!(say(&mut joiner, 4, TransferMessage::EpochEnds(vec![end(OLD)])).is_empty());
    open(&joiner.storage).store_epoch_ends(&[end(OLD)]).unwrap();
    say(&mut joiner, 5, target(1, NEW));
    assert!(joiner.has_target());
}

#[test]
fn former_members_certify_no_state_beyond_their_epoch() {
    let mut host = searching(Faults::Byzantine, &[end(OLD)]);
    assert!(is_refusal(&say(&mut host, 4, target(0, OLD))));
    assert!(is_refusal(&say(&mut host, 5, target(1, OLD))));
    say(&mut host, 6, target(1, NEW));
    assert!(host.has_target());
}

#[test]
fn a_replica_that_can_use_any_state_takes_the_highest_of_a_round() {
    let at = |height| {
        let header = header(0, height);
        let certificate = certificate(&header, OLD);
        TransferMessage::Target(Some(Box::new(TransferTarget { header, certificate })))
    };
    let chosen = |outputs: Vec<TransferOutput>| {
        outputs.into_iter().find_map(|output| {
            let TransferOutput::Note(TransferNote::Chosen { height, .. }) = output else {
                return None;
            };
            Some(height.0)
        })
    };
    for is_last_silent in [false, true] {
        let mut host = searching(Faults::Byzantine, &[]);
        host.handle(TransferTask::EndFetch, 0);
        host.handle(TransferTask::Fetch(Sequence(1), FetchNumber(2)), 0);
        for (peer, height) in [(4, 4), (5, 40), (6, 8)] {
            assert_eq!(chosen(say(&mut host, peer, at(height))), None);
        }
        let last = if is_last_silent {
            host.tick(1_000).unwrap();
            say(&mut host, 4, at(4))
        } else {
            say(&mut host, 7, TransferMessage::Target(None))
        };
        assert_eq!(chosen(last), Some(40));
    }
}
