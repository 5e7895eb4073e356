//! Passes reads that are not ordered to their readers, and connects the [`DirectReader`] to the driver's callers, links
//! and clock.

use conclave_consensus::clients::client::direct_reader::{self, DirectEvent, DirectReader};
use conclave_consensus::clients::client::page_reader;
use conclave_consensus::clients::frames::read_wire::{self, Answer, Consistency};
use conclave_consensus::common::epoch_chain::{EpochChain, MemberKeys};
use conclave_consensus::common::membership::Member;
use conclave_consensus::common::outcome::State;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::wire::FRAME_BYTES_MAX;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::oneshot;
use tracing::warn;

use super::Driver;
use crate::error::ClientError;
use crate::shared_home::SharedHome;

/// Reads in flight; more wait in the channel of commands.
pub(super) const READS_MAX: usize = 1024;

/// One read, with the channel to the caller that waits for it.
#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) consistency: Consistency,
    pub(crate) operations: Vec<u8>,
    pub(crate) called: Instant,
    pub(crate) deadline: Instant,
    pub(crate) reply: ReadReply,
}

/// Gets `None` if the read has to be ordered: too few replicas answer reads, as those of the first release do not, no
/// quorum agrees, or this client cannot connect to the leader.
pub(crate) type ReadReply = oneshot::Sender<Result<Option<State>, ClientError>>;

/// The caller of a direct read.
pub(super) struct ReadCaller {
    consistency: Consistency,
    called: Instant,
    reply: ReadReply,
}

/// A reader for the newest voters of this chain, or else for this observer.
pub(super) fn reader(
    home: &SharedHome,
    chain: &EpochChain,
    observer: Option<&Member>,
) -> Result<DirectReader<ReadCaller>, ClientError> {
    let members = match observer {
        Some(observer) => {
            let keys = MemberKeys::new(vec![observer.clone()], home.genesis.faults());
            Arc::new(keys.map_err(|error| {
                ClientError::Invalid(format!(
                    "the key of replica {} cannot be used: {error}",
                    observer.id
                ))
            })?)
        }
        None => Arc::clone(chain.members()),
    };
    Ok(DirectReader::new(members, home.genesis.limits.view_change_timeout_ms))
}

impl Driver {
    /// The leader, as far as replies have shown it.
    pub(super) fn leader(&self) -> Option<ReplicaId> {
        self.direct_reader.leader().or_else(|| self.session.as_ref()?.primary())
    }

    pub(super) fn read(&mut self, read: Read) {
        if self.faults.replicas_may_lie() && read.consistency != Consistency::Stale {
            return self.read_from_quorum(read);
        }
        let Read { consistency, operations, called, deadline, reply } = read;
        // Milliseconds are rounded down, and a read must not end before its deadline.
        let deadline_ms = self.ms_at(deadline).saturating_add(1);
        let caller = ReadCaller { consistency, called, reply };
        self.direct_reader.read(caller, operations, consistency, deadline_ms);
    }

    /// Tells the reader which replicas it can ask, after a connection or the members have changed.
    pub(super) fn update_direct_reader(&mut self) {
        if !self.observes {
            self.direct_reader.set_members(self.epochs.chain().members());
        }
        self.direct_reader.set_timeout(self.view_change_timeout_ms);
        for (id, replica) in &self.replicas {
            self.direct_reader.set_connection(*id, replica.version.filter(|_| replica.connected));
        }
    }

    pub(super) fn on_read_answer(&mut self, id: ReplicaId, frame: &[u8]) {
        let answer: Answer = match read_wire::decode(frame, FRAME_BYTES_MAX) {
            Ok(answer) => answer,
            Err(error) => {
                warn!(replica = id.0, %error, "sent a frame that cannot be decoded");
                return self.reset(id);
            }
        };
        let now_ms = self.now_ms();
        if direct_reader::TOKENS.contains(&answer.token) {
            self.direct_reader.on_answer(id, answer, now_ms);
        } else if page_reader::TOKENS.contains(&answer.token) {
            self.page_reader.on_answer(id, answer, now_ms);
        } else if self.surveys.contains_key(&(id, answer.token)) {
            self.on_survey_reply(id, answer.token, answer.found);
        } else {
            self.quorum_reader.on_answer(id, answer, now_ms);
        }
    }

    /// Tells all three readers of long transfers and of the time.
    pub(super) fn reads_on_time(&mut self, now: Instant) {
        for (id, replica) in &self.replicas {
            if let Some(at_ms) = replica.link.long_transfer_at().map(|at| self.ms_at(at)) {
                self.direct_reader.on_long_transfer(*id, at_ms);
                self.quorum_reader.on_long_transfer(at_ms);
                self.page_reader.on_long_transfer(at_ms);
            }
        }
        let now_ms = self.ms_at(now);
        self.direct_reader.on_tick(now_ms);
        self.quorum_reader.on_tick(now_ms);
        self.page_reader.on_tick(now_ms);
    }

    /// Carries out the reader's actions.
    pub(super) fn serve_direct_reads(&mut self) {
        self.direct_reader.flush(self.leader(), self.now_ms());
        while let Some(event) = self.direct_reader.poll() {
            let (caller, outcome) = match event {
                DirectEvent::Ask(id, question) => {
                    self.queue(id, &read_wire::encode(&question));
                    continue;
                }
                DirectEvent::Done(caller, state) => {
                    if caller.consistency != Consistency::Stale {
                        self.proven.read(state.height);
                        self.continuity.on_result(
                            self.ms_at(caller.called),
                            state.height,
                            state.height,
                        );
                    }
                    (caller, self.check_continuity().map(|()| Some(state)))
                }
                DirectEvent::Order(caller) => (caller, Ok(None)),
                DirectEvent::NotReadOnly(caller) => {
                    let answer = "a read that changes something".to_owned();
                    (caller, Err(ClientError::unreadable(answer)))
                }
                DirectEvent::TimedOut(caller) => {
                    let error = self.unreachable(caller.called, false);
                    (caller, Err(error))
                }
            };
            // A caller that gave up has dropped its end.
            let _ = caller.reply.send(outcome);
        }
    }

    /// Answers all reads with an error, because no replica will answer them. Quorum reads get it when they are ordered.
    pub(super) fn fail_reads(&mut self, error: impl Fn() -> ClientError) {
        self.quorum_reader.give_up_all();
        for caller in self.direct_reader.take_callers() {
            let _ = caller.reply.send(Err(error()));
        }
    }
}
