//! The driver's replicas: their connections, the status that they report, and the errors for callers that get no
//! answer.

use conclave_config::dial::system_resolver;
use conclave_consensus::clients::client::client_session::{COPIES_MS, Destination};
use conclave_consensus::clients::client::quorum_reader::Reach;
use conclave_consensus::clients::frames::client_wire::{ClientFrame, NodeStatus, StatusDetails};
use conclave_consensus::common::membership::Member;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::wire;
use conclave_crypto::tls::{client_config, unpinned_client_config};
use conclave_crypto::transport_limits::TransportLimits;
use conclave_crypto::versions::{Version, WireProtocol};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tracing::warn;

use super::Driver;
use super::epochs::is_behind;
use crate::connection::{Down, Link, Mismatch, Reporter, Stranger, Target};
use crate::error::{ClientError, unreachable_advice};
use crate::status::{DetailedStatus, ReplicaStatus};

/// One replica.
pub(super) struct Replica {
    pub(super) member: Member,
    pub(super) link: Link,
    /// The number in the events of that link.
    pub(super) link_number: u64,
    /// Whether its first announcement may still come: it has not failed to connect, and is not of an earlier release.
    pub(super) will_announce: bool,
    /// Whether a frame is queued that has to be sent at the next flush.
    pub(super) urgent: bool,
    pub(super) connected: bool,
    /// The version of its latest connection.
    pub(super) version: Option<Version>,
    /// Whether the current connection has the feature
    /// [`StatusDetails`](conclave_crypto::versions::Feature::StatusDetails).
    pub(super) details_expected: bool,
    /// Whether the current connection has the feature
    /// [`QuorumReads`](conclave_crypto::versions::Feature::QuorumReads).
    pub(super) has_quorum_reads: bool,
    /// Whether the current connection has the feature [`Bundles`](conclave_crypto::versions::Feature::Bundles).
    pub(super) decodes_bundles: bool,
    /// Whether the current connection has the feature
    /// [`Coordination`](conclave_crypto::versions::Feature::Coordination).
    pub(super) coordinates: bool,
    /// The details that came with the last status.
    pub(super) details: Option<StatusDetails>,
    pub(super) heard: Option<Instant>,
    pub(super) down: Option<Down>,
}

impl Replica {
    /// Whether it can be asked for something that needs a feature, which its connection has or lacks.
    pub(super) fn reach(&self, has_feature: bool) -> Reach {
        if self.connected && has_feature {
            Reach::Ready
        } else if self.connected || self.down.is_some() {
            Reach::Unavailable
        } else {
            Reach::Connecting
        }
    }
}

/// Failed attempts to connect after which a status question no longer waits for a replica. A single attempt may fail
/// because either side is busy.
const FAILURES_MAX: u32 = 3;

/// A status question to all replicas that waits for answers.
pub(super) struct PendingStatus {
    pub(super) deadline: Instant,
    /// Failed attempts to connect to each replica since the question was asked.
    pub(super) failures: BTreeMap<ReplicaId, u32>,
    pub(super) answers: BTreeMap<ReplicaId, Box<NodeStatus>>,
    pub(super) reply: oneshot::Sender<Vec<DetailedStatus>>,
}

impl Driver {
    pub(super) fn on_details(&mut self, id: ReplicaId, frame: &[u8]) {
        let Some(replica) = self.replicas.get_mut(&id) else { return };
        let details = if replica.details_expected {
            StatusDetails::decode(frame)
        } else {
            Err("details that this connection does not have".to_owned())
        };
        match details {
            Ok(details) => replica.details = Some(details),
            Err(error) => {
                warn!(replica = id.0, error, "sent a frame that cannot be decoded");
                self.reset(id);
            }
        }
    }

    pub(super) fn on_status(&mut self, token: u64, replica: ReplicaId, status: Box<NodeStatus>) {
        let Some(question) = self.pending_status.get_mut(&token) else { return };
        question.answers.insert(replica, status);
        self.answer_if_settled(token);
    }

    /// Counts a failed attempt to connect for each status question, so that the question does not wait much longer for
    /// this replica. After a rejection it does not wait for it at all.
    pub(super) fn on_unreached(&mut self, replica: ReplicaId, rejected: bool) {
        for question in self.pending_status.values_mut() {
            let failures = question.failures.entry(replica).or_default();
            *failures = if rejected { FAILURES_MAX } else { failures.saturating_add(1) };
        }
        self.answer_settled_questions();
    }

    pub(super) fn answer_settled_questions(&mut self) {
        for token in self.pending_status.keys().copied().collect::<Vec<_>>() {
            self.answer_if_settled(token);
        }
    }

    fn answer_if_settled(&mut self, token: u64) {
        let Some(question) = self.pending_status.get(&token) else { return };
        let failed = |id| question.failures.get(id).is_some_and(|count| *count >= FAILURES_MAX);
        let settled = |id| question.answers.contains_key(id) || failed(id);
        if self.replicas.keys().all(settled) && !is_behind(&self.epochs) {
            self.answer_question(token);
        }
    }

    pub(super) fn answer_question(&mut self, token: u64) {
        let Some(mut question) = self.pending_status.remove(&token) else { return };
        let rows = self.replicas.values().map(|replica| {
            let status = question.answers.remove(&replica.member.id).ok_or_else(|| {
                let reason = replica.down.as_ref().map(Down::reason);
                reason.unwrap_or("no reply in time").to_owned()
            });
            let details = replica.details.clone().filter(|_| status.is_ok());
            let rejected = matches!(replica.down, Some(Down::Rejected { .. }));
            let unknown_key =
                matches!(replica.down, Some(Down::Rejected { cause: Mismatch::UnknownKey, .. }));
            DetailedStatus {
                unknown_key: unknown_key && status.is_err(),
                mismatched: rejected && status.is_err(),
                replica: ReplicaStatus { member: replica.member.clone(), status },
                details,
            }
        });
        let _ = question.reply.send(rows.collect());
    }

    pub(super) fn unreachable(&self, called: Instant, unknown: bool) -> ClientError {
        let heard = |replica: &&Replica| replica.heard.is_some_and(|heard| heard >= called);
        let answered = self.replicas.values().filter(heard).count();
        let mut why: String = self
            .replicas
            .iter()
            .filter_map(|(id, replica)| Some((id, replica.down.as_ref()?)))
            .map(|(id, down)| format!("\n  replica {id}: {}", down.reason()))
            .collect();
        let of = self.replicas.len();
        why.insert_str(0, &unreachable_advice(answered, self.faults.of(of).quorum()));
        ClientError::Unreachable { answered, of, needed: self.needed, unknown, why }
    }

    /// Fails all requests at once if so many replicas reject this client that the others cannot prove a result.
    pub(super) fn fail_if_rejected(&mut self) {
        let rejections: Vec<(String, bool)> = self
            .replicas
            .values()
            .filter_map(|replica| match &replica.down {
                Some(Down::Rejected { reason, cause }) => {
                    Some((reason.clone(), cause.is_foreign()))
                }
                Some(Down::Lost(_)) | None => None,
            })
            .collect();
        // A quorum that rejects the key speaks for the cluster, so replicas that are down are not waited for.
        let refusing = rejections.iter().filter(|(_, foreign)| !foreign).count();
        let is_refused = refusing >= self.faults.of(self.replicas.len()).quorum()
            && self.replicas.values().all(|replica| replica.down.is_some());
        if self.replicas.len() - rejections.len() >= self.needed && !is_refused {
            return;
        }
        // One replica that still has its key is enough to prove the keys of the others.
        let may_tell = self.replicas.values().any(|replica| replica.will_announce);
        if rejections.iter().any(|(_, foreign)| *foreign) && (may_tell || is_behind(&self.epochs)) {
            return;
        }
        let Some((reason, foreign)) = rejections.into_iter().next_back() else { return };
        let error = || ClientError::Rejected { reason: reason.clone(), foreign };
        self.waiting_bytes = 0;
        for transact in self.waiting.drain(..) {
            let _ = transact.reply.send(Err(error()));
        }
        self.fail_reads(error);
        self.fail_pages(error);
        self.deadlines.clear();
        for (_, caller) in std::mem::take(&mut self.callers) {
            caller.fail(error());
        }
    }

    pub(super) fn send(&mut self, to: Destination, frame: &ClientFrame) {
        let bytes = wire::encode(frame);
        let is_bundled =
            matches!(frame, ClientFrame::Submit { request, .. } if request.is_bundled());
        self.dirty = true;
        for (id, replica) in &mut self.replicas {
            let (wanted, urgent) = match to {
                Destination::One(one) => (*id == one, true),
                Destination::All => (true, true),
                Destination::Copied(first) => (true, *id == first),
            };
            // A replica of an earlier release that the switch left behind would take a bundled request for an attack.
            if wanted && (replica.decodes_bundles || !is_bundled) {
                replica.link.queue(&bytes);
                replica.urgent |= urgent;
            }
        }
        if matches!(to, Destination::Copied(_)) {
            let due = Instant::now() + Duration::from_millis(COPIES_MS);
            self.copies_due.get_or_insert(due);
        }
    }

    /// Queues a frame that leaves with the next flush.
    pub(super) fn queue(&mut self, id: ReplicaId, frame: &[u8]) {
        if let Some(replica) = self.replicas.get_mut(&id) {
            replica.link.queue(frame);
            (replica.urgent, self.dirty) = (true, true);
        }
    }

    /// Sends the queues that hold an urgent frame, and all queues once the copies of requests are due.
    pub(super) fn flush(&mut self) {
        let copies = self.copies_due.take_if(|due| *due <= Instant::now()).is_some();
        for replica in self.replicas.values_mut() {
            if std::mem::take(&mut replica.urgent) || copies {
                replica.link.flush();
            }
        }
    }

    pub(super) fn reset(&self, id: ReplicaId) {
        if let Some(replica) = self.replicas.get(&id) {
            replica.link.reset();
        }
    }

    /// Starts or keeps a link to each of these members, and drops all other links.
    pub(super) fn connect_to(&mut self, members: &[Member]) {
        if let Err(error) = self.try_connect_to(members) {
            warn!(%error, "cannot connect to the new members");
        }
    }

    pub(super) fn try_connect_to(&mut self, members: &[Member]) -> Result<(), ClientError> {
        let mut before = std::mem::take(&mut self.replicas);
        // A client that was away sees the proof of changes that have long ended, and no replica is connected then.
        let is_new = before.values().any(|replica| replica.connected);
        for member in members {
            let kept = before.remove(&member.id).filter(|replica| {
                replica.member.key == member.key
                    && replica.member.client_address == member.client_address
            });
            let replica = match kept {
                Some(replica) => Replica { member: member.clone(), ..replica },
                None => {
                    for question in self.pending_status.values_mut() {
                        question.failures.remove(&member.id);
                        question.answers.remove(&member.id);
                    }
                    self.start_link(member, is_new)?
                }
            };
            self.replicas.insert(member.id, replica);
        }
        Ok(())
    }

    fn start_link(&mut self, member: &Member, is_new: bool) -> Result<Replica, ClientError> {
        let unusable = |error| {
            ClientError::Invalid(format!(
                "the key of replica {} cannot be used: {error}",
                member.id
            ))
        };
        let transport = TransportLimits::client().config();
        let config = |protocol| {
            let mut config = client_config(&self.key, member.key, protocol).map_err(unusable)?;
            config.transport_config(Arc::clone(&transport));
            Ok::<_, ClientError>(config)
        };
        let moved = self.addresses.get(&member.id).map(ToString::to_string);
        let stranger = if self.faults.replicas_may_lie() && !self.observes {
            let mut config =
                unpinned_client_config(&self.key, WireProtocol::Client).map_err(unusable)?;
            config.transport_config(Arc::clone(&transport));
            Some(Stranger { config, from: self.epochs.chain().newest() })
        } else {
            None
        };
        let target = Target {
            is_new,
            stranger,
            replica: member.id,
            address: moved.unwrap_or_else(|| member.client_address.clone()),
            resolver: system_resolver(),
            cluster: self.cluster,
            config: config(WireProtocol::Client)?,
            peer_config: config(WireProtocol::Peer)?,
        };
        let link_number = self.next_token;
        self.next_token += 1;
        let reporter = Reporter { link: link_number, sender: self.inbound_sender.clone() };
        let link = Link::start(target, Arc::clone(&self.sockets), reporter);
        Ok(Replica {
            member: member.clone(),
            link,
            link_number,
            will_announce: !self.observes,
            urgent: false,
            connected: false,
            version: None,
            details_expected: false,
            has_quorum_reads: false,
            decodes_bundles: false,
            coordinates: false,
            details: None,
            heard: None,
            down: None,
        })
    }
}
