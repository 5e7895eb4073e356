//! Puts the messages that several replicas report on one axis of time.
//!
//! Each replica reports when it sent and received messages, in microseconds since it first heard of the matter. Their
//! clocks are never compared. A replica's times are instead shifted so that the first message that reached it took half
//! of the link's round trip, and then further until no message arrives before it was sent.

use serde::Serialize;
use std::collections::BTreeMap;

/// Longer times are cut to this, an hour, so that no sum overflows whatever a replica reports.
const TIME_MAX_US: u64 = 3_600_000_000;

/// The report of one replica.
pub(super) struct Lane<'a> {
    pub replica: u16,
    /// For each kind of message, when each sender's arrived. The replica's own entry is when it sent its message.
    pub steps: BTreeMap<&'a str, &'a BTreeMap<u16, u64>>,
    /// The round trip to each peer.
    pub round_trip_us: BTreeMap<u16, u64>,
}

/// A message between two replicas, or between a replica and the client, which is `None`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Arrow<'a> {
    pub message: &'a str,
    pub from: Option<u16>,
    pub to: Option<u16>,
    pub sent_us: i64,
    pub arrived_us: i64,
}

/// The messages on one axis, which begins with the first of them.
pub(super) struct Timeline<'a> {
    pub arrows: Vec<Arrow<'a>>,
    shifts: BTreeMap<u16, i64>,
}

/// A message of which both ends tell, each by its own clock.
struct Message<'a> {
    name: &'a str,
    from: u16,
    to: u16,
    sent_us: i64,
    arrived_us: i64,
    flight_us: i64,
}

impl<'a> Timeline<'a> {
    /// Aligns the lanes. A message is left out unless both its sender and its receiver report it.
    pub(super) fn of(lanes: &[Lane<'a>]) -> Self {
        let messages = messages(lanes);
        let mut shifts = shifts(&messages, lanes.len());
        let sent = |it: &Message<'_>| Some(shifts.get(&it.from)? + it.sent_us);
        let start = messages.iter().filter_map(sent).min().unwrap_or(0);
        shifts.values_mut().for_each(|shift| *shift -= start);
        let arrow = |it: &Message<'a>| {
            let sent_us = shifts.get(&it.from)? + it.sent_us;
            // Reports that contradict each other cannot be aligned.
            let arrived_us = (shifts.get(&it.to)? + it.arrived_us).max(sent_us);
            Some(Arrow {
                message: it.name,
                from: Some(it.from),
                to: Some(it.to),
                sent_us,
                arrived_us,
            })
        };
        Self { arrows: messages.iter().filter_map(arrow).collect(), shifts }
    }

    /// The place on the axis of a time that this replica reports.
    pub(super) fn place(&self, replica: u16, us: u64) -> Option<i64> {
        Some(self.shifts.get(&replica)? + bounded(us))
    }
}

/// A time that a replica reports, as a number that can be added and subtracted.
pub(super) fn bounded(us: u64) -> i64 {
    i64::try_from(us.min(TIME_MAX_US)).unwrap_or(0)
}

/// The messages, those that arrived first at their receivers first.
fn messages<'a>(lanes: &[Lane<'a>]) -> Vec<Message<'a>> {
    let mut messages = Vec::new();
    for (sender, receiver) in lanes.iter().flat_map(|one| lanes.iter().map(move |it| (one, it))) {
        let (from, to) = (sender.replica, receiver.replica);
        let flight_us = bounded(receiver.round_trip_us.get(&from).copied().unwrap_or(0)) / 2;
        messages.extend(sender.steps.iter().filter(|_| from != to).filter_map(|(name, times)| {
            let sent_us = bounded(*times.get(&from)?);
            let arrived_us = bounded(*receiver.steps.get(name)?.get(&from)?);
            Some(Message { name, from, to, sent_us, arrived_us, flight_us })
        }));
    }
    messages.sort_by_key(|message| (message.arrived_us, message.sent_us));
    messages
}

/// The time to add to each replica's times. Each loop settles at least one more lane in a round.
fn shifts(messages: &[Message<'_>], lanes: usize) -> BTreeMap<u16, i64> {
    let mut shifts: BTreeMap<u16, i64> = messages.iter().take(1).map(|it| (it.from, 0)).collect();
    let rounds = || (0..lanes).flat_map(|_| messages);
    for it in rounds() {
        let difference = it.sent_us + it.flight_us - it.arrived_us;
        match (shifts.get(&it.from).copied(), shifts.get(&it.to).copied()) {
            (Some(from), None) => shifts.insert(it.to, from + difference),
            (None, Some(to)) => shifts.insert(it.from, to - difference),
            (Some(_), Some(_)) | (None, None) => None,
        };
    }
    for it in rounds() {
        if let (Some(from), Some(to)) = (shifts.get(&it.from).copied(), shifts.get_mut(&it.to)) {
            *to = (*to).max(from + it.sent_us - it.arrived_us);
        }
    }
    shifts
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The proposals and the votes that a replica reports.
    type Report = [BTreeMap<u16, u64>; 2];

    fn arrows(reports: &[Report], round_trip_us: u64) -> Vec<(&str, u16, u16, i64, i64)> {
        let lanes = (0..).zip(reports).map(|(replica, [proposed, voted])| Lane {
            replica,
            steps: [("propose", proposed), ("vote", voted)].into(),
            round_trip_us: (0..4).map(|peer| (peer, round_trip_us)).collect(),
        });
        let arrows = Timeline::of(&lanes.collect::<Vec<_>>()).arrows.into_iter();
        arrows
            .map(|it| (it.message, it.from.unwrap(), it.to.unwrap(), it.sent_us, it.arrived_us))
            .collect()
    }

    #[test]
    fn the_first_message_to_a_replica_takes_half_of_the_round_trip() {
        let reports = [[[(0, 0)].into(), [(1, 900)].into()], [[(0, 0)].into(), [(1, 300)].into()]];
        assert_eq!(arrows(&reports, 400), [("propose", 0, 1, 0, 200), ("vote", 1, 0, 500, 900)]);
    }

    #[test]
    fn no_arrow_runs_backwards_whatever_the_replicas_report() {
        for (round_trip_us, vote_left) in [(5000, 300), (0, u64::MAX), (u64::MAX, 300)] {
            let reports =
                [[[(0, 0)].into(), [(1, 900)].into()], [[(0, 0)].into(), [(1, vote_left)].into()]];
            let arrows = arrows(&reports, round_trip_us);
            assert_eq!(arrows.len(), 2);
            assert!(arrows.iter().all(|it| 0 <= it.3 && it.3 <= it.4), "{arrows:?}");
        }
    }

    #[test]
    fn a_message_that_its_sender_does_not_report_is_left_out() {
        let reports = [[[(0, 0)].into(), [(1, 900), (7, 5)].into()], [[(0, 0)].into(), [].into()]];
        assert_eq!(arrows(&reports, 400), [("propose", 0, 1, 0, 200)]);
    }
}
