//! Connects the [`QuorumReader`] to the driver's callers, links and clock.

use conclave_consensus::clients::client::quorum_reader::{Agreed, QuorumReader, ReadEvent};
use conclave_consensus::clients::frames::read_wire;
use conclave_consensus::common::epoch_chain::EpochChain;
use std::sync::Arc;
use std::time::Instant;

use super::Driver;
use super::reads::{Read, ReadReply};
use crate::shared_home::SharedHome;

/// A reader for the newest voters of this chain.
pub(super) fn reader(home: &SharedHome, chain: &EpochChain) -> QuorumReader<(Instant, ReadReply)> {
    let timeout_ms = home.genesis.limits.view_change_timeout_ms;
    QuorumReader::new(Arc::clone(chain.members()), timeout_ms, rand::random::<u16>().into())
}

impl Driver {
    /// Begins a quorum read. Half of the caller's time is kept for the ordered read that may have to follow.
    pub(super) fn read_from_quorum(&mut self, read: Read) {
        let Read { operations, called, deadline, reply, .. } = read;
        let latest_ms = self.ms_at(called + deadline.saturating_duration_since(called) / 2);
        self.quorum_reader.read((called, reply), operations, latest_ms, self.now_ms());
    }

    /// Tells the reader which voters it can ask, after a connection or the members have changed.
    pub(super) fn update_quorum_reader(&mut self) {
        let members = self.epochs.chain().members();
        if members.digest() != self.quorum_reader.members().digest() {
            self.quorum_reader.set_members(Arc::clone(members));
        }
        for (id, replica) in &self.replicas {
            self.quorum_reader.set_reach(*id, replica.reach(replica.has_quorum_reads));
        }
    }

    /// Carries out the reader's actions. While `more_follow`, reads go on gathering until a batch is full.
    pub(super) fn serve_quorum_reads(&mut self, more_follow: bool) {
        if !more_follow {
            self.quorum_reader.flush(self.now_ms());
        }
        // A caller that gave up has dropped its end.
        while let Some(event) = self.quorum_reader.poll() {
            match event {
                ReadEvent::Ask(id, question) => self.queue(id, &read_wire::encode(&question)),
                ReadEvent::Agreed((called, reply), Agreed { state, ceiling }) => {
                    self.proven.quorum_read(state.height, ceiling);
                    self.continuity.on_result(self.ms_at(called), state.height, ceiling);
                    let _ = reply.send(self.check_continuity().map(|()| Some(state)));
                }
                ReadEvent::Order((_, reply)) => drop(reply.send(Ok(None))),
            }
        }
    }

    pub(super) fn ms_at(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.start).as_millis()).unwrap_or(u64::MAX)
    }
}
