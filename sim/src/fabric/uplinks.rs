//! The bandwidth of hosts. Each has one uplink, which its connections share packet by packet as QUIC's do.
//!
//! Within a connection between replicas, small frames overtake large ones, and both overtake state transfer. A client's
//! connection is one stream. The delay and the faults of a link apply once a frame has left its uplink.
//!
//! In some runs the only slow link is one replica's downlink. It takes the place of that replica's uplink here.

use super::{Channel, End, Frame};
use conclave_protocol::in_flight::Transmission;
use conclave_protocol::size::LARGE_BYTES;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The bytes of a frame in one packet, and those that the packet adds.
const PACKET_BYTES: usize = 1_400;
const HEADER_BYTES: usize = 60;

/// A frame that is about to cross a link.
pub(super) struct Parcel {
    pub from: End,
    pub to: End,
    pub channel: Channel,
    pub bytes: Frame,
    pub transmission: Option<Transmission>,
}

/// The uplinks of all hosts, which have the same bandwidth.
pub(super) struct Uplinks {
    bytes_per_ms: u64,
    hosts: BTreeMap<End, Uplink>,
    /// If only a downlink is slow: the senders whose frames cross it, and its host.
    pub(super) downlink: Option<(Range<End>, End)>,
}

#[derive(Default)]
struct Uplink {
    /// The connections that have something to send; the first is next.
    connections: VecDeque<Connection>,
    /// Whether a packet is leaving, and the frame that it completes.
    is_busy: bool,
    completed: Option<Parcel>,
}

struct Connection {
    from: End,
    to: End,
    /// The bytes of large frames that have left since there was none to send.
    arriving: u64,
    /// The frames of each priority, each with its bytes that have not left.
    streams: [VecDeque<(Parcel, usize)>; 3],
}

impl Parcel {
    fn priority(&self) -> usize {
        match self.channel {
            Channel::Peer { bulk: true } => 2,
            Channel::Peer { bulk: false } => usize::from(self.bytes.len() > LARGE_BYTES),
            Channel::Ask | Channel::Answer => 0,
        }
    }
}

impl Uplinks {
    pub(super) fn new(bytes_per_ms: u64) -> Self {
        Self { bytes_per_ms, hosts: BTreeMap::new(), downlink: None }
    }

    /// The host whose slow link carries the frames between these ends, if one does.
    pub(super) fn host_of(&self, from: End, to: End) -> Option<End> {
        match &self.downlink {
            Some((senders, host)) => (senders.contains(&from) && to == *host).then_some(to),
            None => Some(from),
        }
    }

    fn connection(&self, from: End, to: End) -> Option<&Connection> {
        let connections = &self.hosts.get(&self.host_of(from, to)?)?.connections;
        connections.iter().find(|it| (it.from, it.to) == (from, to))
    }

    /// Whether the same frame waits for the same connection already.
    pub(super) fn holds(&self, parcel: &Parcel) -> bool {
        self.connection(parcel.from, parcel.to).is_some_and(|it| {
            it.streams.iter().flatten().any(|(waiting, _)| waiting.bytes == parcel.bytes)
        })
    }

    /// The bytes that have crossed this connection since it began to carry large frames without a pause.
    pub(super) fn arriving_bytes(&self, from: End, to: End) -> u64 {
        self.connection(from, to).map_or(0, |it| it.arriving)
    }

    /// Queues a frame for this host's link. [`Self::send_packet`] has to follow.
    pub(super) fn push(&mut self, host: End, parcel: Parcel) {
        let (connections, Parcel { from, to, .. }) =
            (&mut self.hosts.entry(host).or_default().connections, &parcel);
        let place = connections
            .iter()
            .position(|it| (it.from, it.to) == (*from, *to))
            .unwrap_or_else(|| {
                connections.push_back(Connection {
                    from: *from,
                    to: *to,
                    arriving: 0,
                    streams: Default::default(),
                });
                connections.len() - 1
            });
        let bytes = parcel.bytes.len();
        connections[place].streams[parcel.priority()].push_back((parcel, bytes));
    }

    /// Begins the next packet, unless one is leaving. Returns the microseconds until [`Self::on_packet_sent`].
    pub(super) fn send_packet(&mut self, from: End) -> Option<u64> {
        let uplink = self.hosts.get_mut(&from).filter(|uplink| !uplink.is_busy)?;
        let mut connection = uplink.connections.pop_front()?;
        let (priority, stream) =
            connection.streams.iter_mut().enumerate().find(|(_, it)| !it.is_empty())?;
        let (_, left) = stream.front_mut()?;
        let bytes = PACKET_BYTES.min(*left);
        *left -= bytes;
        if *left == 0 {
            uplink.completed = stream.pop_front().map(|(parcel, _)| parcel);
        }
        if priority == 1 {
            connection.arriving =
                if stream.is_empty() { 0 } else { connection.arriving + bytes as u64 };
        }
        if connection.streams.iter().any(|stream| !stream.is_empty()) {
            uplink.connections.push_back(connection);
        }
        uplink.is_busy = true;
        Some((bytes + HEADER_BYTES) as u64 * 1000 / self.bytes_per_ms)
    }

    /// Ends the packet that was leaving, and returns the frame that it completes.
    pub(super) fn on_packet_sent(&mut self, from: End) -> Option<Parcel> {
        let uplink = self.hosts.get_mut(&from)?;
        uplink.is_busy = false;
        uplink.completed.take()
    }

    /// Drops the frames of the connections that have ended, by sender and receiver.
    pub(super) fn close(&mut self, has_ended: impl Fn(End, End) -> bool) {
        for uplink in self.hosts.values_mut() {
            uplink.connections.retain(|connection| !has_ended(connection.from, connection.to));
            uplink.completed.take_if(|parcel| has_ended(parcel.from, parcel.to));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn connections_share_an_uplink_and_a_vote_overtakes_a_batch() {
        let mut uplinks = Uplinks::new(1_460);
        for (to, bytes) in [(1, 28_000), (2, 28_000), (2, 1_400)] {
            let (channel, bytes) = (Channel::Peer { bulk: false }, Arc::new(vec![0; bytes]));
            uplinks.push(0, Parcel { from: 0, to, channel, bytes, transmission: None });
        }
        let (mut now, mut arrivals) = (0, Vec::new());
        while let Some(after) = uplinks.send_packet(0) {
            now += after / 1000;
            arrivals.extend(uplinks.on_packet_sent(0).map(|it| (now, it.to, it.bytes.len())));
        }
        assert_eq!(arrivals, [(2, 2, 1_400), (39, 1, 28_000), (41, 2, 28_000)]);
    }
}
