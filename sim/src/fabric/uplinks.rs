//! The bandwidth of hosts. Each has one uplink, which its connections share packet by packet as QUIC's do.
//!
//! Within a connection between replicas, small frames overtake large ones, and both overtake state transfer. A client's
//! connection is one stream. The delay and the faults of a link apply once a frame has left its uplink.

use super::{Channel, End, Frame};
use conclave_consensus::common::in_flight::Transmission;
use conclave_consensus::common::size::LARGE_BYTES;
use std::collections::{BTreeMap, VecDeque};

/// The bytes of a frame in one packet, and those that the packet adds.
const PACKET_BYTES: usize = 1_400;
const HEADER_BYTES: usize = 60;

/// A frame that is about to cross a link.
pub(super) struct Parcel {
    pub to: End,
    pub channel: Channel,
    pub bytes: Frame,
    pub transmission: Option<Transmission>,
}

/// The uplinks of all hosts, which have the same bandwidth.
pub(super) struct Uplinks {
    bytes_per_ms: u64,
    hosts: BTreeMap<End, Uplink>,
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
    to: End,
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
        Self { bytes_per_ms, hosts: BTreeMap::new() }
    }

    /// Whether the same frame waits for the same connection already.
    pub(super) fn holds(&self, from: End, parcel: &Parcel) -> bool {
        let connections = self.hosts.get(&from).into_iter().flat_map(|it| &it.connections);
        let mut frames =
            connections.filter(|it| it.to == parcel.to).flat_map(|it| it.streams.iter().flatten());
        frames.any(|(waiting, _)| waiting.bytes == parcel.bytes)
    }

    /// Queues a frame. [`Self::send_packet`] has to follow.
    pub(super) fn push(&mut self, from: End, parcel: Parcel) {
        let connections = &mut self.hosts.entry(from).or_default().connections;
        let place = connections.iter().position(|it| it.to == parcel.to).unwrap_or_else(|| {
            connections.push_back(Connection { to: parcel.to, streams: Default::default() });
            connections.len() - 1
        });
        let bytes = parcel.bytes.len();
        connections[place].streams[parcel.priority()].push_back((parcel, bytes));
    }

    /// Begins the next packet, unless one is leaving. Returns the microseconds until [`Self::on_packet_sent`].
    pub(super) fn send_packet(&mut self, from: End) -> Option<u64> {
        let uplink = self.hosts.get_mut(&from).filter(|uplink| !uplink.is_busy)?;
        let mut connection = uplink.connections.pop_front()?;
        let stream = connection.streams.iter_mut().find(|stream| !stream.is_empty())?;
        let (_, left) = stream.front_mut()?;
        let bytes = PACKET_BYTES.min(*left);
        *left -= bytes;
        if *left == 0 {
            uplink.completed = stream.pop_front().map(|(parcel, _)| parcel);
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
        for (from, uplink) in &mut self.hosts {
            uplink.connections.retain(|connection| !has_ended(*from, connection.to));
            uplink.completed.take_if(|parcel| has_ended(*from, parcel.to));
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
            uplinks.push(0, Parcel { to, channel, bytes, transmission: None });
        }
        let (mut now, mut arrivals) = (0, Vec::new());
        while let Some(after) = uplinks.send_packet(0) {
            now += after / 1000;
            arrivals.extend(uplinks.on_packet_sent(0).map(|it| (now, it.to, it.bytes.len())));
        }
        assert_eq!(arrivals, [(2, 2, 1_400), (39, 1, 28_000), (41, 2, 28_000)]);
    }
}
