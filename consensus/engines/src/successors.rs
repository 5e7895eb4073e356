//! Decides when a leader yields and who should follow it, for PBFT and Raft. `docs/internals/leader.md` has the rules.

use super::links::Links;
use conclave_crypto::mistake;
use conclave_protocol::candidacy::{Candidacy, Nomination, TransferRefusal, is_distant, quorum_ms};
use conclave_protocol::types::{Epoch, ReplicaId};
use std::collections::BTreeMap;

/// A replica is far once a quorum of peers has found it distant for this long.
const FAR_MS: u64 = 30_000;

/// For this long an operator's choice holds, and a replica does not yield a second time.
pub(crate) const REST_MS: u64 = 600_000;

/// A nomination is shown, and counts, for at least this long after its leader's view has ended.
const NOMINATION_MS: u64 = 10_000;

/// A view or term, with its epoch.
type EpochView = (Epoch, u64);

/// How well a voter is suited to lead next, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    Disconnected,
    Unable,
    Declining,
    /// It is able and does not decline, or its release makes no such claims.
    Willing,
    /// This replica's operator has named it.
    Named,
}

/// One replica's view of the other voters as leaders, and its own wish to lead.
#[derive(Debug, Default)]
pub(crate) struct Successors {
    now_ms: u64,
    /// The other voters, each with its connection if it has one. Empty until the links are observed.
    voters: BTreeMap<ReplicaId, Option<Connection>>,
    quorum_ms: Option<u64>,
    /// Since when a quorum of peers finds this replica distant.
    distant_since_ms: Option<u64>,
    declines_until_ms: u64,
    /// Until when this replica does not yield, because it has done so or an operator has named it.
    stays_until_ms: u64,
    /// The successor in an order that the next hand-over carries out.
    named: Option<ReplicaId>,
    /// This replica's nomination, and until when it holds.
    nomination: Option<(Nomination, u64)>,
    current: EpochView,
    /// The first of the views that have lately ended one after the other, and until when their leaders' nominations count.
    ended: Option<(EpochView, u64)>,
}

#[derive(Clone, Copy, Debug)]
struct Connection {
    round_trip_ms: u64,
    candidacy: Option<Candidacy>,
}

impl Successors {
    /// Looks at the connections to the other voters.
    pub(crate) fn observe(
        &mut self,
        links: &dyn Links,
        others: impl Iterator<Item = ReplicaId>,
        quorum: usize,
        now_ms: u64,
    ) {
        let connection = |peer| {
            links.is_connected(peer).then(|| Connection {
                round_trip_ms: links.round_trip_ms(peer),
                candidacy: links.candidacy(peer),
            })
        };
        self.voters = others.map(|peer| (peer, connection(peer))).collect();
        (self.now_ms, self.named) = (now_ms, None);
        self.nomination.take_if(|(_, until_ms)| now_ms >= *until_ms);
        let connections = || self.voters.values().flatten();
        self.quorum_ms = quorum_ms(connections().map(|it| it.round_trip_ms), quorum);
        let needed = Self::distant_peers_needed(quorum);
        let is_distant = connections().filter(|it| it.finds_distant()).count() >= needed;
        self.distant_since_ms = is_distant.then(|| self.distant_since_ms.unwrap_or(now_ms));
    }

    /// How many peers must find a leader distant. With f+1, one liar could feign its distance from each leader in turn until
    /// it leads.
    fn distant_peers_needed(quorum: usize) -> usize {
        if mistake!("f-plus-one-find-a-leader-far") {
            return quorum - 1;
        }
        quorum
    }

    /// Treats the voters that are not heard as disconnected. The connection to a process that hangs takes longer to end.
    pub(crate) fn drop_silent(&mut self, is_heard: impl Fn(ReplicaId) -> bool) {
        self.voters.iter_mut().filter(|(id, _)| !is_heard(**id)).for_each(|(_, it)| *it = None);
    }

    /// Notes the view or term in which this replica is.
    pub(crate) fn note_view(&mut self, view: EpochView, timeout_ms: u64) {
        let now_ms = self.now_ms;
        self.ended
            .take_if(|(_, until_ms)| now_ms >= *until_ms && !mistake!("old-nomination-counts"));
        let before = std::mem::replace(&mut self.current, view);
        if before != view {
            let first = self.ended.map_or(before, |(first, _)| first);
            self.ended = Some((first, now_ms + nomination_ms(timeout_ms)));
        }
    }

    /// This replica's claims.
    pub(crate) fn candidacy(&self, is_able: bool) -> Candidacy {
        let declines = self.is_far() || self.now_ms < self.declines_until_ms;
        Candidacy { quorum_ms: self.quorum_ms, is_able, declines, nomination: self.nomination() }
    }

    /// The claims of a connected voter.
    pub(crate) fn candidacy_of(&self, voter: ReplicaId) -> Option<Candidacy> {
        self.voters.get(&voter)?.as_ref()?.candidacy
    }

    /// Whether enough voters are connected to choose a leader.
    pub(crate) fn reaches_quorum(&self) -> bool {
        self.quorum_ms.is_some() || self.voters.is_empty()
    }

    /// How well another voter is suited to lead next.
    pub(crate) fn fitness(&self, voter: ReplicaId) -> Fitness {
        match (self.voters.get(&voter), self.candidacy_of(voter)) {
            (Some(None), _) => Fitness::Disconnected,
            (_, Some(Candidacy { is_able: false, .. })) => Fitness::Unable,
            _ if self.named == Some(voter) => Fitness::Named,
            (_, Some(Candidacy { declines: true, .. })) => Fitness::Declining,
            _ => Fitness::Willing,
        }
    }

    /// Checks that the operator may name this successor.
    pub(crate) fn check(&self, successor: ReplicaId) -> Result<(), TransferRefusal> {
        match self.fitness(successor) {
            _ if !self.voters.contains_key(&successor) => Err(TransferRefusal::NoVoter(successor)),
            Fitness::Disconnected => Err(TransferRefusal::Disconnected(successor)),
            Fitness::Unable => Err(TransferRefusal::Behind(successor)),
            Fitness::Declining | Fitness::Willing | Fitness::Named => Ok(()),
        }
    }

    /// Takes the operator's order to transfer the lead, to this successor or to any.
    pub(crate) fn on_order(&mut self, named: Option<ReplicaId>) {
        (self.named, self.declines_until_ms) = (named, self.now_ms + REST_MS);
    }

    /// Notes that an operator wants this replica to lead.
    pub(crate) fn on_named(&mut self) {
        if !mistake!("named-leader-yields") {
            self.stays_until_ms = self.now_ms + REST_MS;
        }
    }

    /// Whether this replica should give up the lead for its distance.
    pub(crate) fn should_yield(&self) -> bool {
        self.is_far() && self.now_ms >= self.stays_until_ms && !mistake!("far-leader-stays")
    }

    /// Notes that this replica yields. It does not try again soon, even if nobody takes over.
    pub(crate) fn on_yield(&mut self) {
        self.stays_until_ms = self.now_ms + REST_MS;
    }

    /// Shows the peers to whom this replica hands over the view or term that it leads.
    pub(crate) fn nominate(&mut self, successor: ReplicaId, led: EpochView, timeout_ms: u64) {
        let ((epoch, view), is_named) = (led, self.named.take() == Some(successor));
        let until_ms = self.now_ms + nomination_ms(timeout_ms);
        self.nomination = Some((Nomination { epoch, view, successor, is_named }, until_ms));
    }

    /// This replica's recent nomination.
    pub(crate) fn nomination(&self) -> Option<Nomination> {
        self.nomination.map(|(nomination, _)| nomination)
    }

    /// The last nomination of a view that has just ended. `has_led` tells whether its author led that view.
    ///
    /// A voter can show any nomination at any time. If older ones counted, a liar could depose a settled leader, or pin a far one.
    pub(crate) fn last_nomination(
        &self,
        has_led: impl Fn(ReplicaId, u64) -> bool,
    ) -> Option<(ReplicaId, Nomination)> {
        let ended = self.ended?.0..self.current;
        let shown =
            self.voters.keys().filter_map(|id| Some((*id, self.candidacy_of(*id)?.nomination?)));
        let recent = shown
            .filter(|(_, it)| it.epoch == self.current.0 && ended.contains(&(it.epoch, it.view)));
        recent.filter(|(by, it)| has_led(*by, it.view)).max_by_key(|(_, it)| it.view)
    }

    fn is_far(&self) -> bool {
        self.distant_since_ms.is_some_and(|since_ms| self.now_ms >= since_ms + FAR_MS)
    }
}

fn nomination_ms(timeout_ms: u64) -> u64 {
    NOMINATION_MS.max(2 * timeout_ms)
}

impl Connection {
    fn finds_distant(&self) -> bool {
        let quorum_ms = self.candidacy.and_then(|it| it.quorum_ms);
        quorum_ms.is_some_and(|quorum_ms| is_distant(self.round_trip_ms, quorum_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::in_flight::Payload;

    const OWN: ReplicaId = ReplicaId(0);

    /// The connections of replica 0 to replicas 1 to 3.
    struct Peers([Option<Connection>; 3]);

    impl Peers {
        /// Each with its round trip to replica 0 and to its quorum.
        fn at(times_ms: [(u64, u64); 3]) -> Self {
            Self(times_ms.map(|(round_trip_ms, quorum_ms)| {
                let candidacy =
                    Candidacy { quorum_ms: Some(quorum_ms), is_able: true, ..Candidacy::default() };
                Some(Connection { round_trip_ms, candidacy: Some(candidacy) })
            }))
        }

        fn get(&self, peer: ReplicaId) -> Option<Connection> {
            self.0[usize::from(peer.0) - 1]
        }

        fn claims(&mut self, peer: usize) -> &mut Candidacy {
            self.0[peer - 1].as_mut().unwrap().candidacy.as_mut().unwrap()
        }

        fn show(&self, successors: &mut Successors, now_ms: u64) {
            successors.observe(self, (1..4).map(ReplicaId), 3, now_ms);
        }
    }

    impl Links for Peers {
        fn is_connected(&self, peer: ReplicaId) -> bool {
            self.get(peer).is_some()
        }

        fn is_in_flight(&self, _: ReplicaId, _: &Payload) -> bool {
            false
        }

        fn round_trip_ms(&self, peer: ReplicaId) -> u64 {
            self.get(peer).map_or(0, |it| it.round_trip_ms)
        }

        fn candidacy(&self, peer: ReplicaId) -> Option<Candidacy> {
            self.get(peer)?.candidacy
        }
    }

    /// The seconds within the first half hour at which replica 0 would yield.
    fn yields_at(peers: &Peers, successors: &mut Successors) -> Vec<u64> {
        let yields = |second: &u64| {
            peers.show(successors, second * 1000);
            successors.should_yield().then(|| successors.on_yield()).is_some()
        };
        (0..1_800).filter(yields).collect()
    }

    #[test]
    fn a_leader_yields_once_in_ten_minutes_and_only_if_a_whole_quorum_finds_it_distant() {
        for (times_ms, expected) in [
            ([(41, 10); 3], vec![30, 630, 1_230]),
            ([(40, 10); 3], vec![]),
            ([(200, 200); 3], vec![]),
            ([(10, 10), (u64::MAX, 0), (200, 10)], vec![]),
            ([(200, 10), (200, u64::MAX), (200, 10)], vec![]),
        ] {
            let found = yields_at(&Peers::at(times_ms), &mut Successors::default());
            assert_eq!(found, expected, "{times_ms:?}");
        }
    }

    #[test]
    fn a_far_replica_that_an_operator_has_named_stays_for_ten_minutes() {
        let (peers, mut successors) = (Peers::at([(200, 10); 3]), Successors::default());
        successors.on_named();
        assert_eq!(yields_at(&peers, &mut successors)[0], 600);
    }

    #[test]
    fn only_the_last_nomination_of_a_leader_whose_view_has_just_ended_counts() {
        let (mut peers, mut successors) = (Peers::at([(1, 1); 3]), Successors::default());
        for (peer, view) in [(1, 1), (2, 6), (3, 7)] {
            peers.claims(peer).nomination = Some(Nomination { view, ..Nomination::default() });
        }
        let mut author_at = |now_ms, view, has_led: fn(ReplicaId, u64) -> bool| {
            peers.show(&mut successors, now_ms);
            successors.note_view((Epoch(0), view), 1_000);
            successors.last_nomination(has_led).map(|(by, _)| by.0)
        };
        assert_eq!(author_at(0, 2, |_, _| true), Some(1));
        assert_eq!(author_at(NOMINATION_MS, 2, |_, _| true), None, "the leader has settled");
        assert_eq!(author_at(60_000, 6, |_, _| true), None, "view 1 ended long ago, and 6 has not");
        assert_eq!(author_at(61_000, 8, |_, _| true), Some(3));
        assert_eq!(author_at(61_000, 8, |by, _| by.0 != 3), Some(2));
    }

    #[test]
    fn a_replica_declines_for_ten_minutes_after_its_operators_transfer() {
        let (peers, mut successors) = (Peers::at([(1, 1); 3]), Successors::default());
        successors.on_order(None);
        let declines = [REST_MS - 1, REST_MS].map(|now_ms| {
            peers.show(&mut successors, now_ms);
            successors.candidacy(true).declines
        });
        assert_eq!(declines, [true, false]);
    }

    #[test]
    fn an_operator_can_name_a_voter_that_declines_but_none_that_would_hold_up_writes() {
        use TransferRefusal::{Behind, Disconnected, NoVoter};
        let (mut peers, mut successors) = (Peers::at([(1, 1); 3]), Successors::default());
        (peers.claims(1).declines, peers.claims(2).is_able) = (true, false);
        peers.0[2] = None;
        peers.show(&mut successors, 0);
        let ids = [0, 1, 2, 3].map(ReplicaId);
        assert_eq!(
            ids.map(|id| successors.check(id).err()),
            [Some(NoVoter(OWN)), None, Some(Behind(ids[2])), Some(Disconnected(ids[3]))]
        );
    }

    #[test]
    fn a_candidacy_is_read_with_fields_of_a_later_release_and_not_if_it_is_cut() {
        let candidacy = *Peers::at([(1, 7); 3]).claims(1);
        let bytes = candidacy.encode();
        assert_eq!(Candidacy::decode(&[&bytes[..], b"later"].concat()), Some(candidacy));
        assert!((0..bytes.len()).all(|end| Candidacy::decode(&bytes[..end]).is_none()));
    }
}
