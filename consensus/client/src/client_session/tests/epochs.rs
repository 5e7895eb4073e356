//! A session while the members change.

use super::*;
use conclave_protocol::frames::epoch_wire::{Announcement, Settings, ends_frame};
use conclave_protocol::membership::Limits;
use conclave_protocol::message::{Batch, BatchChange, Configure};
use conclave_protocol::version::ClusterVersion;

/// Grows the cluster to seven members, and returns the end of epoch 0.
fn grow_to_seven(cluster: &mut Cluster) -> EpochEnd {
    for id in 4..7u8 {
        cluster.keys.push(SecretKey::from_seed([id + 1; 32]));
        let key = cluster.keys[usize::from(id)].public();
        let member =
            Member { id: ReplicaId(id.into()), key, ..cluster.membership.members[0].clone() };
        cluster.membership.members.push(member);
    }
    end_of_epoch_0(&Cluster::new(), &cluster.membership)
}

fn announcement(end: &EpochEnd, limits: Limits) -> Announcement {
    let settings =
        Settings { epoch: Epoch(1), version: ClusterVersion::GOVERNED, limits: Arc::new(limits) };
    Announcement { settings, members: end.header.membership, end: Some(EpochLink::from(end)) }
}

/// Sends the block from these replicas, and returns whether that completed a request.
fn completes(
    session: &mut ClientSession,
    cluster: &Cluster,
    block: &(BlockHeader, Vec<ResultEntry>),
    replicas: &[u16],
) -> bool {
    let events: Vec<Event> = replicas
        .iter()
        .flat_map(|id| session.on_frame(ReplicaId(*id), cluster.frame(block, *id), 20))
        .collect();
    assert!(!events.iter().any(|it| matches!(it, Event::Misbehaved { .. })), "{events:?}");
    events.iter().any(|event| matches!(event, Event::Completed(_)))
}

#[test]
fn two_liars_of_seven_cannot_answer_a_new_request_as_two_of_the_first_four() {
    let mut cluster = Cluster::new();
    let mut session = cluster.open();
    let end = grow_to_seven(&mut cluster);
    let events = session.on_announcement(ReplicaId(0), announcement(&end, Limits::default()), 5);
    assert!(events.iter().any(|event| matches!(event, Event::Members { .. })), "{events:?}");
    let request = submitted(&session.submit(b"put".to_vec(), 10).unwrap().1)[0].digest();
    let forged = Cluster::new().block(&[(request, executed(6))]);
    assert!(!completes(&mut session, &cluster, &forged, &[2, 3]));

    let mut block = cluster.block(&[(request, executed(7))]);
    place_after(&mut block.0, &end);
    assert!(!completes(&mut session, &cluster, &block, &[2, 3]));
    assert!(completes(&mut session, &cluster, &block, &[6]));
}

#[test]
fn a_request_from_before_a_change_goes_to_all_at_once_and_its_own_epoch_answers_it() {
    let mut cluster = Cluster::new();
    let mut session = cluster.open();
    let request = submitted(&session.submit(b"put".to_vec(), 10).unwrap().1)[0].digest();
    let block = cluster.block(&[(request, executed(7))]);
    let end = grow_to_seven(&mut cluster);
    let _ = session.on_announcement(ReplicaId(0), announcement(&end, Limits::default()), 11);
    assert_eq!(session.primary(), None);
    assert_eq!(destinations(&session.on_tick(11)), [(Destination::All, true)]);
    assert!(!completes(&mut session, &cluster, &block, &[4, 5, 0]), "4 and 5 joined later");
    assert!(completes(&mut session, &cluster, &block, &[1]));
}

#[test]
fn a_replica_that_announces_unproven_members_is_asked_for_their_proof() {
    let mut cluster = Cluster::new();
    let mut session = cluster.open();
    let end = grow_to_seven(&mut cluster);
    let greeting = Announcement { end: None, ..announcement(&end, Limits::default()) };
    let to = Destination::One(ReplicaId(2));
    let question = Event::Send { to, frame: ClientFrame::EpochEnds { from: 0 } };
    assert_eq!(session.on_announcement(ReplicaId(2), greeting, 5), [question]);
    assert_eq!(session.members().members().len(), 4);
    assert_eq!(session.on_frame(ReplicaId(2), NodeFrame::EpochEnds(Vec::new()), 6), []);
    let _ = session.on_frame(ReplicaId(2), NodeFrame::EpochEnds(vec![end]), 7);
    assert_eq!(session.members().members().len(), 7);
    assert_eq!(session.epochs().ahead().count(), 0);
}

#[test]
fn limits_are_accepted_from_f_plus_one_of_the_present_members() {
    let mut cluster = Cluster::new();
    let mut session = cluster.open();
    let end = grow_to_seven(&mut cluster);
    let limits = Limits { request_bytes_max: 4096, ..Limits::default() };
    for id in [0, 0, 9, 5, 6] {
        assert_eq!(session.epochs().settings(), None);
        let _ = session.on_announcement(ReplicaId(id), announcement(&end, limits.clone()), 5);
    }
    assert_eq!(session.epochs().settings().map(|it| it.limits.request_bytes_max), Some(4096));
}

#[test]
fn clients_get_the_end_of_an_epoch_without_its_batch() {
    let mut cluster = Cluster::new();
    let mut session = cluster.open();
    let mut end = grow_to_seven(&mut cluster);
    let configure =
        Configure { pending: 1, members: end.next.members.clone(), limits: Limits::default() };
    end.batch = Arc::new(Batch::new(
        Timestamp(5),
        true,
        Some(BatchChange::Configure(configure)),
        Vec::new(),
    ));
    let frame = ends_frame(vec![end]);
    assert!(matches!(&frame, NodeFrame::EpochEnds(ends) if *ends[0].batch == Batch::null()));
    let _ = session.on_frame(ReplicaId(0), frame, 5);
    assert_eq!(session.members().members().len(), 7);
}

/// An heir in epoch 1 of seven members, its question, and the block of epoch 0 that first ordered that request. The
/// process before the heir had missed this block, and got its session from one of epoch 1.
fn heir_of_a_session_opened_twice() -> (Cluster, ClientSession, (BlockHeader, Vec<ResultEntry>)) {
    let mut cluster = Cluster::new();
    let config = cluster.config();
    let (mut first, events) = begin(config.clone(), SessionState::default(), [1; 16], 0);
    let opening = submitted(&events)[0].digest();
    let recorded = cluster.block(&[(opening, opened(1))]);
    let end = grow_to_seven(&mut cluster);
    let mut again = cluster.block(&[(opening, opened(1))]);
    place_after(&mut again.0, &end);
    for id in 0..3 {
        let _ = first.on_announcement(ReplicaId(id), announcement(&end, Limits::default()), 5);
    }
    for id in 0..3 {
        let _ = first.on_frame(ReplicaId(id), cluster.frame(&again, id), 6);
    }
    let (epochs, handover) = (first.epochs().clone(), first.handover());
    let (heir, events) = ClientSession::new(config, epochs, first.state, handover, [2; 16], 0);
    assert_eq!(submitted(&events)[0].digest(), opening);
    (cluster, heir, recorded)
}

#[test]
fn an_heir_whose_session_is_recorded_in_an_ended_epoch_opens_one_of_its_own() {
    let (cluster, mut heir, recorded) = heir_of_a_session_opened_twice();
    assert!(!completes(&mut heir, &cluster, &recorded, &[0, 1, 2, 3]));
    assert_eq!(heir.session(), None);
    let own = submitted(&heir.on_tick(10 * TIMEOUT_MS))[0].request().body.clone();
    let close = Some(SessionId(1));
    assert_eq!(own, RequestBody::OpenSession { opened: 1, close, nonce: [2; 16] });
    assert!(!completes(&mut heir, &cluster, &recorded, &[0, 1, 2, 3]));
    assert_eq!(heir.session(), None, "the replies to its question do not count for this request");
}

#[test]
fn an_heir_that_reaches_no_replica_repeats_its_question() {
    let (_, mut heir, (_, results)) = heir_of_a_session_opened_twice();
    assert_eq!(submitted(&heir.on_tick(10 * TIMEOUT_MS))[0].digest(), results[0].request);
}

#[test]
fn the_first_four_cannot_answer_an_old_request_in_a_block_after_their_epoch() {
    let mut cluster = Cluster::new();
    let mut session = cluster.open();
    let request = submitted(&session.submit(b"put".to_vec(), 10).unwrap().1)[0].digest();
    let mut forged = cluster.block(&[(request, executed(6))]);
    let end = grow_to_seven(&mut cluster);
    forged.0.height = end.header.height.next();
    let _ = session.on_announcement(ReplicaId(0), announcement(&end, Limits::default()), 11);
    assert!(!completes(&mut session, &cluster, &forged, &[2, 3]));
}

/// Gives these replicas new keys, and tells the session.
fn rotate(cluster: &mut Cluster, session: &mut ClientSession, replicas: &[usize]) {
    for id in replicas.iter().copied() {
        cluster.keys[id] = SecretKey::from_seed([40 + id as u8; 32]);
        cluster.membership.members[id].key = cluster.keys[id].public();
    }
    let end = end_of_epoch_0(&Cluster::new(), &cluster.membership);
    let _ = session.on_frame(ReplicaId(0), NodeFrame::EpochEnds(vec![end]), 11);
}

#[test]
fn present_voters_prove_a_result_whose_replies_were_lost_until_three_keys_had_changed() {
    let mut cluster = Cluster::new();
    let mut session = cluster.open();
    let request = submitted(&session.submit(b"put".to_vec(), 10).unwrap().1)[0].digest();
    let block = cluster.block(&[(request, executed(7))]);
    rotate(&mut cluster, &mut session, &[1, 2, 3]);
    assert!(!completes(&mut session, &cluster, &block, &[1, 1]));
    let done = completions(session.on_frame(ReplicaId(2), cluster.frame(&block, 2), 20));
    assert_eq!((&done[0].outcome, done[0].proof.is_attested()), (&executed(7), false));
}

#[test]
fn a_session_waits_for_the_signatures_of_a_receipt_while_they_may_come_but_not_for_ever() {
    for is_silent in [false, true] {
        let mut cluster = Cluster::new();
        let mut session = cluster.open();
        let request = submitted(&session.submit(b"put".to_vec(), 10).unwrap().1)[0].digest();
        let block = cluster.block(&[(request, executed(7))]);
        rotate(&mut cluster, &mut session, &[2, 3]);
        assert!(!completes(&mut session, &cluster, &block, &[2, 3, 0]));
        let events = if is_silent {
            (1..=3).flat_map(|round| session.on_tick(round * 100 * TIMEOUT_MS)).collect()
        } else {
            session.on_frame(ReplicaId(1), cluster.frame(&block, 1), 20)
        };
        let done = completions(events);
        assert_eq!((&done[0].outcome, done[0].proof.is_attested()), (&executed(7), !is_silent));
    }
}

#[test]
fn present_voters_prove_the_opening_of_a_session_at_once() {
    let mut cluster = Cluster::new();
    let (mut session, events) = begin(cluster.config(), SessionState::default(), [1; 16], 0);
    let block = cluster.block(&[(submitted(&events)[0].digest(), opened(1))]);
    rotate(&mut cluster, &mut session, &[2, 3]);
    assert!(!completes(&mut session, &cluster, &block, &[2, 3]));
    assert_eq!(session.session(), Some(SessionId(1)));
}
