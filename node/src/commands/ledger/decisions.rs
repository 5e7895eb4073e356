//! The decisions in an audited ledger: what was decided, when, and by whom.

use super::governance;
use conclave_config::date;
use conclave_crypto::digest::Digest;
use conclave_ledger::blocks::StoredBlock;
use conclave_ledger::registry::Registry;
use conclave_protocol::governance::{Closed, Closing, Notice, Operation, Reply};
use conclave_protocol::message::{BatchChange, BlockHeader};
use conclave_protocol::tagged;
use conclave_protocol::types::ClientId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

/// One decision.
#[derive(Serialize)]
pub(crate) struct Decision {
    height: u64,
    time: String,
    /// The decision in words.
    what: String,
    /// The proposal, if it needed a vote.
    proposal: Option<Digest>,
    /// The keys that signed it; none for a change that follows from an earlier decision.
    by: Vec<Signer>,
}

/// A key that signed a decision, and the part that it had in the cluster then.
#[derive(Clone, Serialize)]
struct Signer {
    key: ClientId,
    role: String,
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "block {} ({}): {}", self.height, self.time, self.what)?;
        self.by.iter().try_for_each(|Signer { key, role }| write!(f, "\n  by {role}, key {key}"))
    }
}

/// Collects the decisions of blocks as they are executed.
#[derive(Default)]
pub(crate) struct Decisions {
    pub(crate) list: Vec<Decision>,
    /// The requests of governance in the present block that took effect.
    requests: Vec<(ClientId, Operation)>,
    /// Its changes of seals, encryption keys and limited clients, in words.
    extended: Vec<(ClientId, String)>,
    /// The part that each key had before the present block.
    roles: BTreeMap<ClientId, String>,
    /// The proposals that are listed.
    passed: BTreeSet<Digest>,
}

impl Decisions {
    /// Begins with a state whose proposals were decided by blocks that are not audited.
    pub(crate) fn after_those_of(registry: &Registry) -> Self {
        Self { passed: passed(registry).map(|it| it.0).collect(), ..Self::default() }
    }

    /// Notes the signers of a block before it is executed, because it may take their roles away.
    pub(crate) fn before(&mut self, block: &StoredBlock, registry: &Registry) {
        let each = block.batch.requests.iter().zip(&block.results);
        let governed = each.clone().filter_map(|(request, result)| {
            let (operation, reply) = governance::executed(request, result)?;
            let counts = !operation.is_read() && !matches!(reply, Reply::Denied(_));
            counts.then(|| (request.key().client, operation))
        });
        self.requests = governed.collect();
        let extended = each.filter_map(|(request, result)| {
            let operation = governance::extended_change(request, result)?;
            Some((request.key().client, operation.to_string()))
        });
        self.extended = extended.collect();
        let is_extended =
            block.batch.requests.iter().any(|it| it.has_tag(tagged::EXTENDED_GOVERNANCE));
        if !self.requests.is_empty() || is_extended || block.batch.change.is_some() {
            let senders = self.requests.iter().map(|request| request.0);
            self.roles = roles(registry, senders.chain(self.extended.iter().map(|it| it.0)));
        }
    }

    /// Lists the decisions of the block that was just executed and found right.
    pub(crate) fn after(&mut self, block: &StoredBlock, registry: &Registry) {
        let header = &block.header;
        match block.batch.change.as_ref().filter(|_| header.next_epoch != header.epoch) {
            Some(BatchChange::Version(switch)) => {
                let voters = registry.membership().members.iter();
                let keys = voters.filter(|it| switch.has_consent_of(it.id)).map(|it| it.key);
                self.add(header, format!("switch to version {}", switch.version), None, keys);
            }
            Some(BatchChange::Configure(configure)) => {
                let voters: Vec<_> = configure.members.iter().map(|it| it.id.to_string()).collect();
                let (epoch, voters) = (header.next_epoch, voters.join(", "));
                let what =
                    format!("a decided change takes effect: epoch {epoch} has the voters {voters}");
                self.add(header, what, None, []);
            }
            Some(BatchChange::Rejoin(_)) | None => {}
        }
        for (key, operation) in std::mem::take(&mut self.requests) {
            if needs_no_vote(&operation) {
                self.add(header, operation.to_string(), None, [key]);
            }
        }
        for (key, change) in std::mem::take(&mut self.extended) {
            self.add(header, change, None, [key]);
        }
        for (id, motion, approvals) in passed(registry) {
            if self.passed.insert(id) {
                self.add(header, motion.to_string(), Some(id), approvals.iter().copied());
            }
        }
    }

    fn add(
        &mut self,
        header: &BlockHeader,
        what: String,
        proposal: Option<Digest>,
        keys: impl IntoIterator<Item = ClientId>,
    ) {
        let role = |key| self.roles.get(&key).map_or("a former owner", String::as_str).to_owned();
        let mut by: Vec<_> = keys.into_iter().map(|key| Signer { key, role: role(key) }).collect();
        by.sort_by(|a, b| a.role.cmp(&b.role));
        let (height, time) = (header.height.0, date(header.timestamp));
        self.list.push(Decision { height, time, what, proposal, by });
    }
}

/// The parts of all replicas and owners, and of these clients.
fn roles(
    registry: &Registry,
    clients: impl Iterator<Item = ClientId>,
) -> BTreeMap<ClientId, String> {
    let mut roles: BTreeMap<ClientId, Vec<String>> = BTreeMap::new();
    let mut add = |key: Option<ClientId>, role: String| {
        key.into_iter().for_each(|key| roles.entry(key).or_default().push(role.clone()));
    };
    let state = registry.governance();
    let learners = state.into_iter().flat_map(|it| it.learners.values()).map(|it| &it.member);
    for member in registry.membership().members.iter().chain(learners) {
        let replica = format!("replica {} of {}", member.id, member.organization);
        add(state.and_then(|it| it.owner_of(member.id)), format!("the owner of {replica}"));
        add(Some(member.key), replica);
    }
    for (name, organization) in state.into_iter().flat_map(|it| &it.organizations) {
        add(organization.owner, format!("the owner of {name}"));
    }
    for client in clients.collect::<BTreeSet<_>>().iter().filter_map(|key| registry.client(key)) {
        add(Some(client.key), format!("an admin of {}", client.organization));
    }
    roles.into_iter().map(|(key, roles)| (key, roles.join(" and "))).collect()
}

/// Whether one key decides this operation alone.
fn needs_no_vote(operation: &Operation) -> bool {
    match operation {
        Operation::Notice(Notice::Owner { .. })
        | Operation::ChangeReplica { .. }
        | Operation::DecideOwner { .. }
        | Operation::AddClient { .. }
        | Operation::NameClient { .. }
        | Operation::RemoveClient { .. } => true,
        Operation::Notice(Notice::Ready)
        | Operation::Propose { .. }
        | Operation::Approve(_)
        | Operation::Withdraw(_)
        | Operation::Show
        | Operation::ShowEvidence(_)
        | Operation::ListClients { .. }
        | Operation::ListApplications
        | Operation::ListNames(_)
        | Operation::ListDeployRuns(_)
        | Operation::Anchor(_)
        | Operation::Recover(_) => false,
    }
}

/// The id, the motion and the approvals of each proposal that the registry remembers as passed.
fn passed(
    registry: &Registry,
) -> impl Iterator<Item = (Digest, &dyn Display, &BTreeSet<ClientId>)> {
    fn of<M: Display>(closed: &Closed<M>) -> Option<(Digest, &dyn Display, &BTreeSet<ClientId>)> {
        let Closed { proposal, closing, .. } = closed;
        (*closing == Closing::Passed).then_some((
            proposal.id,
            &proposal.motion,
            &proposal.approvals,
        ))
    }
    let original = registry.governance().into_iter().flat_map(|state| &state.closed);
    original.filter_map(of).chain(registry.extended_proposals().closed.iter().filter_map(of))
}
