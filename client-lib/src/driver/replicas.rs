//! The driver's links to the replicas, and the errors that callers get when too few replicas serve them.

use crate::own_replicas;
use conclave_client_core::client_session::ClientSession;
use conclave_config::ConfigError;
use conclave_config::dial::system_resolver;
use conclave_crypto::quic::tls::{client_config, unpinned_client_config};
use conclave_crypto::quic::transport_limits::TransportLimits;
use conclave_crypto::versions::{Version, WireProtocol};
use conclave_protocol::frames::client_wire::StatusDetails;
use conclave_protocol::in_flight::Transmission;
use conclave_protocol::membership::Member;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{debug, warn};

use super::Driver;
use crate::connection::{ConnectTarget, Down, Inbound, Link, Reporter, Stranger};
use crate::error::{ClientError, unreachable_advice};

/// One replica.
pub(super) struct Replica {
    pub(super) member: Member,
    pub(super) link: Link,
    /// The number in the events of that link.
    link_number: u64,
    /// The details that came with the last status.
    pub(super) details: Option<StatusDetails>,
    /// The version of its last connection.
    pub(super) version: Version,
    heard: Option<Instant>,
    /// The round-trip time of its handshake, while it is connected.
    round_trip: Option<Duration>,
    pub(super) down: Option<Down>,
}

/// The reason why no call can succeed.
pub(super) enum Rejection {
    /// So many replicas reject this client that the others cannot prove a result.
    ByReplicas { reason: String, foreign: bool },
    /// None of the home's own replicas votes.
    NoOwnVoter(String),
}

impl Rejection {
    pub(super) fn error(&self) -> ClientError {
        match self {
            Self::ByReplicas { reason, foreign } => {
                ClientError::Rejected { reason: reason.clone(), foreign: *foreign, unknown: false }
            }
            Self::NoOwnVoter(why) => ConfigError::Option(why.clone()).into(),
        }
    }
}

impl Driver {
    pub(super) fn on_inbound(&mut self, link: u64, event: Inbound) {
        // A frame of a replica's former key must not count as one of its present key.
        let Some(replica) = self.replicas.values_mut().find(|it| it.link_number == link) else {
            return;
        };
        let now = Instant::now();
        match event {
            Inbound::Accepted => replica.heard = Some(now),
            Inbound::Connected(id, version, round_trip) => {
                replica.version = version;
                debug!(replica = id.0, "connected");
                (replica.details, replica.down, replica.round_trip) =
                    (None, None, Some(round_trip));
                self.core.set_round_trip(self.round_trip().as_millis() as u64);
                self.core.on_connected(id, self.ms_at(now));
                self.carry_out();
                self.ask_status_again(id);
            }
            Inbound::Disconnected(id, down) => {
                debug!(replica = id.0, reason = down.reason(), "disconnected");
                let is_rejected = matches!(down, Down::Rejected { .. });
                (replica.down, replica.round_trip) = (Some(down), None);
                self.queries.retain(|(asked, _), _| *asked != replica.member.key);
                self.core.set_round_trip(self.round_trip().as_millis() as u64);
                self.core.on_disconnected(id, self.ms_at(now));
                self.carry_out();
                self.on_unreached(id, is_rejected);
            }
            Inbound::Frames(id, frames) => {
                replica.heard = Some(now);
                for frame in frames {
                    // The frame before may have proven that this key has left.
                    if self.replicas.get(&id).is_some_and(|it| it.link_number == link) {
                        self.core.on_frame(id, &frame, self.ms_at(now));
                        self.carry_out();
                    }
                }
            }
            Inbound::Ends(id, ends) => {
                self.core.on_epoch_ends(id, &ends, self.ms_at(now));
                self.carry_out();
            }
        }
    }

    /// The round-trip time to the nearest quorum of the connected replicas. A liar can lengthen it only while others are down.
    pub(super) fn round_trip(&self) -> Duration {
        let mut times = Vec::from_iter(self.replicas.values().filter_map(|it| it.round_trip));
        times.sort_unstable();
        times.into_iter().take(self.core.members().sizes().quorum()).next_back().unwrap_or_default()
    }

    /// The time that a fixed wait for the replicas has to add for their distance: for a handshake that has to be repeated, the
    /// hellos and a question.
    pub(super) fn distance(&self) -> Duration {
        4 * self.round_trip()
    }

    /// Queues a frame that leaves with the next flush.
    pub(super) fn queue(
        &mut self,
        id: ReplicaId,
        frame: &[u8],
        transmission: Option<Transmission>,
    ) {
        if let Some(replica) = self.replicas.get(&id) {
            replica.link.queue(frame, transmission);
            self.dirty = true;
        }
    }

    pub(super) fn unreachable(&self, called: Instant, unknown: bool) -> ClientError {
        // Replicas that work on a large request may be silent for the whole call. One that has failed seems connected
        // for a while too, so this only decides the advice.
        let connected = self.core.connected().count();
        let heard = |replica: &&Replica| replica.heard.is_some_and(|heard| heard >= called);
        let answered = self.replicas.values().filter(heard).count();
        let mut why: String = self
            .replicas
            .iter()
            .filter_map(|(id, replica)| Some((id, replica.down.as_ref()?)))
            .map(|(id, down)| format!("\n  replica {id}: {}", down.reason()))
            .collect();
        let of = self.replicas.len();
        let sizes = self.core.members().sizes();
        let usual = || unreachable_advice(answered.max(connected), sizes.quorum());
        let of_own = self.own_trouble().filter(|_| connected > 0);
        why.insert_str(0, &of_own.map_or_else(usual, |trouble| format!("\n  {trouble}")));
        ClientError::Unreachable { answered, of, needed: sizes.f_plus_one(), unknown, why }
    }

    /// Why none of the client's own replicas confirms results; `None` if that is not the problem.
    fn own_trouble(&self) -> Option<String> {
        let own = self.core.members().own();
        let Some(id) = own.ids().first() else { return self.why_no_own_voter() };
        if !own.are_met_by(self.core.connected()) {
            return Some(format!(
                "your own replica {id} cannot be reached, and this home accepts nothing without it"
            ));
        }
        self.core.session().is_some_and(ClientSession::awaits_own_replica).then(|| {
            format!("other replicas have replied, but your own replica {id} is behind or has another ledger; see `conclave doctor`")
        })
    }

    fn why_no_own_voter(&self) -> Option<String> {
        own_replicas::why_none_votes(self.core.chain(), &self.genesis)
    }

    /// The rejection of a home whose own replicas do not vote, once a quorum knows of no later voters.
    fn lacks_own_voter(&self) -> Option<Rejection> {
        let why = self.why_no_own_voter()?;
        let has_quorum = self.core.connected().count() >= self.core.members().sizes().quorum();
        let is_certain = has_quorum && !self.core.awaits_announcement() && !self.core.is_behind();
        is_certain.then_some(Rejection::NoOwnVoter(why))
    }

    /// Fails all calls at once if there is a [`Rejection`].
    pub(super) fn abort_if_rejected(&mut self) {
        if let Some(rejection) = self.rejection().or_else(|| self.lacks_own_voter()) {
            self.rejection = Some(rejection);
            self.core.abort();
        }
    }

    fn rejection(&self) -> Option<Rejection> {
        let rejections = self.replicas.values().filter_map(|replica| match &replica.down {
            Some(Down::Rejected { reason, cause }) => Some((reason, cause.is_foreign())),
            Some(Down::Lost(_) | Down::Full(_)) | None => None,
        });
        // A revoked client cannot learn of rotated keys, so a known replica's refusal says more than an unknown key.
        let (reason, foreign) = rejections.clone().max_by_key(|(_, foreign)| !foreign)?;
        let (all, sizes) = (rejections.clone().count(), self.core.members().sizes());
        // A quorum that rejects the key speaks for the cluster, so replicas that are down are not waited for.
        let refusing = rejections.filter(|(_, foreign)| !foreign).count();
        let is_refused = refusing >= sizes.quorum()
            && self.replicas.values().all(|replica| replica.down.is_some());
        // One replica that still has its key is enough to prove the keys of the others.
        let may_learn =
            all > refusing && (self.core.awaits_announcement() || self.core.is_behind());
        let is_hopeless = is_refused || self.replicas.len() - all < sizes.f_plus_one();
        (is_hopeless && !may_learn)
            .then(|| Rejection::ByReplicas { reason: reason.clone(), foreign })
    }

    pub(super) fn on_other_members(&mut self) {
        debug!(epoch = self.core.chain().newest().0, "the members have changed");
        if let Err(error) = self.connect_to_members() {
            warn!(%error, "cannot connect to the new members");
        }
        self.queries.retain(|(key, _), _| self.replicas.values().any(|it| it.member.key == *key));
        self.stored.store(self.core.chain());
    }

    /// Starts or keeps a link to each member, and drops all other links.
    pub(super) fn connect_to_members(&mut self) -> Result<(), ClientError> {
        let mut before = std::mem::take(&mut self.replicas);
        // A client that was away sees the proof of changes that have long ended, and no replica is connected then.
        let is_new = before.values().any(|it| it.heard.is_some() && it.down.is_none());
        for member in Arc::clone(self.core.members()).members() {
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
            Some(Stranger { config, from: self.core.chain().newest() })
        } else {
            None
        };
        let target = ConnectTarget {
            is_new,
            stranger,
            replica: member.id,
            address: moved.unwrap_or_else(|| member.client_address.clone()),
            resolver: system_resolver(),
            cluster: self.cluster,
            config: config(WireProtocol::Client)?,
            peer_config: config(WireProtocol::Peer)?,
        };
        let link_number = self.take_token();
        let reporter = Reporter { link: link_number, sender: self.inbound_sender.clone() };
        let link = Link::start(target, Arc::clone(&self.sockets), reporter);
        let member = member.clone();
        Ok(Replica {
            member,
            link,
            link_number,
            details: None,
            version: WireProtocol::Client.oldest(),
            heard: None,
            round_trip: None,
            down: None,
        })
    }
}
