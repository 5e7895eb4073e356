//! The path of a frame: through its host's uplink, over a link that may lose, delay or repeat it, to its acknowledgement.

use super::uplinks::{Parcel, Uplinks};
use super::{Channel, Conditions, End, Event, Fabric, Frame, Passing};
use crate::check::Fact;
use conclave_protocol::in_flight::Transmission;
use conclave_protocol::size::LARGE_BYTES;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The round trip that a liar adds to its connections.
const FEIGNED_MS: u64 = 500;

impl Fabric {
    /// Gives each host an uplink of this bandwidth. Without one, frames of any size leave at once.
    pub fn limit_bandwidth(&mut self, bytes_per_ms: u64) {
        self.uplinks = Some(Uplinks::new(bytes_per_ms));
    }

    /// Limits only what a replica receives from its peers, or from one of them.
    pub(crate) fn limit_link(&mut self, from: Option<End>, to: End, bytes_per_ms: u64) {
        let senders = from.map_or(0..End::from(self.n), |from| from..from + 1);
        self.uplinks.insert(Uplinks::new(bytes_per_ms)).downlink = Some((senders, to));
    }

    /// See [`Links::arriving_bytes`](conclave_engines::links::Links::arriving_bytes).
    #[must_use]
    pub fn arriving_bytes(&self, from: u16, to: u16) -> u64 {
        let real = self.uplinks.as_ref().map_or(0, |it| it.arriving_bytes(from.into(), to.into()));
        self.junk.get(&from).map_or(real, |rate| rate * self.now / 1000)
    }

    /// Sends a frame from one replica to another.
    pub fn send_peer(&mut self, from: u16, to: u16, bulk: bool, bytes: &Frame) {
        self.transmit_peer((from, to), bulk, bytes, None);
    }

    /// As [`Self::send_peer`]. The transmission ends when the frame is acknowledged or lost.
    pub(crate) fn transmit_peer(
        &mut self,
        (from, to): (u16, u16),
        bulk: bool,
        bytes: &Frame,
        transmission: Option<Transmission>,
    ) {
        let (one, other) = (End::from(from), End::from(to));
        let lost = match self.links.votes_only_to {
            Some((votes_only_to, votes)) => {
                votes_only_to != other && !bulk && bytes.starts_with(&votes.tag())
            }
            None => false,
        };
        let unheard =
            self.links.transfer_only_from.is_some_and(|(deaf, but)| deaf == other && but != one);
        if lost || bulk && unheard || !self.links.are_connected(from, to) {
            return;
        }
        if !bulk && !self.links.is_cut(one, other) {
            self.old_frames.keep(from, to, bytes);
        }
        let (channel, bytes) = (Channel::Peer { bulk }, Arc::clone(bytes));
        self.travel(Parcel { from: one, to: other, channel, bytes, transmission });
    }

    /// Delivers the old frames once more, whatever has happened to their senders and links since.
    pub(crate) fn deliver_old_frames(&mut self) {
        for (from, to, bytes) in self.old_frames.all() {
            let after = self.random.below(Conditions::GOOD.delay.1);
            self.schedule(after, Event::Peer { from, to, bulk: false, bytes });
        }
    }

    /// Sends a client's frame to a replica.
    pub fn send_ask(&mut self, client: u16, to: u16, bytes: &Frame) {
        self.transmit_ask(client, to, Arc::clone(bytes), None);
    }

    /// As [`Self::send_ask`]. The transmission ends when the frame is acknowledged or lost.
    pub(crate) fn transmit_ask(
        &mut self,
        client: u16,
        to: u16,
        bytes: Frame,
        transmission: Option<Transmission>,
    ) {
        let (from, to) = (self.client_end(client), to.into());
        self.travel(Parcel { from, to, channel: Channel::Ask, bytes, transmission });
    }

    /// Sends an answer to a client.
    pub(crate) fn send_answer(&mut self, from: u16, client: u16, bytes: &Frame) {
        let (to, bytes) = (self.client_end(client), Arc::clone(bytes));
        self.travel(Parcel {
            from: from.into(),
            to,
            channel: Channel::Answer,
            bytes,
            transmission: None,
        });
    }

    /// Handles the end of a packet on this host's uplink.
    pub fn on_packet_sent(&mut self, from: End) {
        let parcel = self.uplinks.as_mut().and_then(|uplinks| uplinks.on_packet_sent(from));
        if let Some(parcel) = parcel.filter(|it| !self.links.is_cut(it.from, it.to)) {
            self.cross(parcel);
        }
        self.send_packet(from);
    }

    /// Notes whether a replica's process runs. Its connections end with it.
    pub(crate) fn set_running(&mut self, id: u16, runs: bool) {
        let end = End::from(id);
        if runs {
            self.down.remove(&end);
            self.stopping.remove(&id);
        } else {
            self.candidacies.remove(&id);
            self.down.insert(end);
            self.withheld.entry(end).and_modify(Vec::clear);
            self.uplinks.iter_mut().for_each(|it| it.close(|from, to| from == end || to == end));
        }
    }

    /// Whether the keep-alives of these replicas reach each other.
    #[must_use]
    pub(crate) fn reach_each_other(&self, one: u16, other: u16) -> bool {
        let (from, to) = (End::from(one), End::from(other));
        let is_cut = self.links.is_cut(from, to) || self.links.is_cut(to, from);
        !is_cut && !self.down.contains(&to) && self.links.are_connected(one, other)
    }

    /// Whether this peer has stopped, and its connection has told the replica `id` so.
    #[must_use]
    pub fn has_stopped(&self, peer: u16, id: u16) -> bool {
        let (from, to) = (End::from(peer), End::from(id));
        self.stopping.contains(&peer) && self.down.contains(&from) && !self.links.is_cut(from, to)
    }

    /// The shortest round trip that the connection of the replica `id` to this peer reports.
    #[must_use]
    pub(crate) fn round_trip_to(&self, id: u16, peer: u16) -> u64 {
        let added = self.links.far.get(&(id.into(), peer.into())).map_or(0, |by| 2 * by / 1000);
        let feigned = if id == 0 && self.feigns_distance == Some(peer) { FEIGNED_MS } else { 0 };
        self.round_trip_ms + added + feigned
    }

    /// From now on this replica acknowledges nothing that it receives.
    pub(crate) fn withhold_acknowledgements(&mut self, id: u16) {
        self.withheld.entry(id.into()).or_default();
    }

    /// Drops the frames in flight between a client and a replica, whose connection has ended.
    pub(crate) fn end_connection(&mut self, client: u16, replica: u16) {
        self.queue.retain(|it| match it.event {
            Event::Ask { client: of, to: at, .. } | Event::Answer { from: at, client: of, .. } => {
                (of, at) != (client, replica)
            }
            _ => true,
        });
        let ends = (self.client_end(client), End::from(replica));
        self.uplinks.iter_mut().for_each(|it| it.close(|a, b| ends == (a, b) || ends == (b, a)));
    }

    fn travel(&mut self, parcel: Parcel) {
        let (from, to, bytes) = (parcel.from, parcel.to, &parcel.bytes);
        self.frames += 1;
        self.trace.fold((from << 8 | to) as u64);
        self.trace.bytes(bytes);
        let cut = self.links.is_cut(from, to)
            || self.links.losses.iter().any(|losses| losses.cover(from, to, bytes));
        if let Some(listener) = &mut self.listener {
            listener(Passing { now: self.now, from, to, bytes, cut });
        }
        if cut {
            return;
        }
        let Some(uplinks) = &self.uplinks else { return self.cross(parcel) };
        let Some(host) = uplinks.host_of(from, to) else { return self.cross(parcel) };
        if self.down.contains(&to) {
            return;
        }
        if bytes.len() > LARGE_BYTES && parcel.channel != (Channel::Peer { bulk: true }) {
            let is_copy = uplinks.holds(&parcel);
            self.large_frames += 1;
            self.large_bytes += bytes.len() as u64;
            self.saw(&Fact::SendsLarge { from, to, bytes: bytes.len(), is_copy });
        }
        if let Some(uplinks) = &mut self.uplinks {
            uplinks.push(host, parcel);
        }
        self.send_packet(host);
    }

    fn send_packet(&mut self, from: End) {
        if let Some(after) = self.uplinks.as_mut().and_then(|uplinks| uplinks.send_packet(from)) {
            self.schedule(after, Event::PacketSent { from });
        }
    }

    /// Lets a frame that has left its host cross the link.
    fn cross(&mut self, Parcel { from, to, channel, bytes, mut transmission }: Parcel) {
        let Conditions { delay, loss, duplicates, reordered, late } = self.links.conditions;
        let copies = if duplicates > 0 && self.random.chance(duplicates) { 2 } else { 1 };
        let added =
            |links: &BTreeMap<(End, End), u64>| links.get(&(from, to)).copied().unwrap_or(0);
        let slow = added(&self.links.slow) + added(&self.links.far);
        if let Some(withheld) = self.withheld.get_mut(&to) {
            withheld.extend(transmission.take());
        }
        for _ in 0..copies {
            if loss > 0 && self.random.chance(loss) {
                continue;
            }
            let mut after = self.random.between(delay.0, delay.1) + slow;
            if reordered > 0 && self.random.chance(reordered) {
                after += self.random.below(late);
            }
            let (from, to, bytes) = (from as u16, to as u16, Arc::clone(&bytes));
            let event = match channel {
                Channel::Peer { bulk } => Event::Peer { from, to, bulk, bytes },
                Channel::Ask => Event::Ask { client: from - self.n, to, bytes },
                Channel::Answer => Event::Answer { from, client: to - self.n, bytes },
            };
            self.schedule(after, event);
            if let Some(transmission) = transmission.take() {
                self.schedule(after + delay.0, Event::Acknowledged(transmission));
            }
        }
    }
}
