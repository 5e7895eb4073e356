//! The model of a run with an application. It runs the application's code on rows of its own, and shares no other code
//! with the executor.

use super::{PREFIX, Workload};
use crate::check::store::Broken;
use conclave_application::host::{Code, Environment, Fault, Invocation, Rows, Visitor};
use conclave_application::{Applications, Caller, Refused, fuel};
use conclave_consensus::common::membership::{ClientEntry, Genesis, Role};
use conclave_consensus::common::message::{Batch, BlockHeader, Change, SignedRequest};
use conclave_consensus::common::outcome::Outcome;
use conclave_consensus::common::types::{ClientId, Sequence};
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::common::wire;
use conclave_consensus::execution::applications::{
    Answer, Failure, Kind, ORGANIZATION_FUEL_MAX, Request, Write,
};
use conclave_consensus::execution::governance::{Motion, Operation, Reply};
use conclave_consensus::execution::kv::{ANSWER_BYTES_MAX, KeyChange, changes};
use conclave_consensus::execution::ledger::BlockResult;
use conclave_consensus::execution::sessions::RequestPosition;
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The application's own `check` holds after every change.
pub const INVARIANT: &str = "the application's invariant";

/// Every call and deployment has the reply and the writes that the model gives it.
pub const RESULTS: &str = "calls have the model's results";

/// Once its prefix is closed, nothing but the application changes a key there.
pub const ROWS: &str = "only the application changes its rows";

/// A block with its results.
pub(super) type Block<'a> = (&'a BlockHeader, &'a Batch, &'a [BlockResult]);

/// The application's state after the highest block that a sound replica executed.
pub struct Model {
    versions: Applications,
    height: Sequence,
    cluster_version: ClusterVersion,
    /// The digest of the only module that is valid.
    good_module: Option<Digest>,
    /// The rows under the prefix, by their keys without it.
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    is_closed: bool,
    in_force: Option<Code>,
    is_suspended: bool,
    /// Whether the application was deployed, suspended or resumed since somebody last asked.
    has_news: bool,
    organizations: BTreeSet<String>,
    added_clients: BTreeMap<ClientId, ClientEntry>,
    proposals: BTreeMap<Digest, Motion>,
    /// The digest of each version that has run with one.
    digests: BTreeMap<u32, Digest>,
    /// The first call with each idempotency key of each organization, and its input. No run lasts until one is forgotten.
    keyed_calls: BTreeMap<(String, String), (RequestPosition, String)>,
}

/// The block that is being executed, and what its requests have used so far.
struct Usage<'a> {
    genesis: &'a Genesis,
    header: &'a BlockHeader,
    /// The place of the present request.
    index: u32,
    fuel: BTreeMap<String, u64>,
    result_bytes: usize,
}

impl Model {
    pub(super) fn new(workload: &Workload, organizations: &[String]) -> Self {
        Self {
            versions: workload.versions.clone(),
            height: Sequence(0),
            cluster_version: ClusterVersion::FIRST,
            good_module: workload.modules.as_ref().map(|it| conclave_module::digest(&it.good)),
            rows: BTreeMap::new(),
            is_closed: false,
            in_force: None,
            is_suspended: false,
            has_news: false,
            organizations: organizations.iter().cloned().collect(),
            added_clients: BTreeMap::new(),
            proposals: BTreeMap::new(),
            digests: BTreeMap::new(),
            keyed_calls: BTreeMap::new(),
        }
    }

    pub(super) fn height(&self) -> Sequence {
        self.height
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.rows.iter().map(|(key, value)| (key.as_slice(), value.as_slice()))
    }

    /// Whether the application was deployed, suspended or resumed since the last call of this.
    pub(crate) fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    /// Executes a block, if it is the next one.
    pub(super) fn execute(&mut self, block: Block<'_>, genesis: &Genesis) -> Result<(), Broken> {
        let (header, batch, results) = block;
        if header.height <= self.height {
            return Ok(());
        }
        assert_eq!(header.height, self.height.next(), "the model misses a block");
        self.height = header.height;
        let mut usage = Usage { genesis, header, index: 0, fuel: BTreeMap::new(), result_bytes: 0 };
        for (request, result) in batch.requests.iter().zip(results) {
            self.request(request, &result.outcome, &mut usage)?;
            usage.result_bytes += result.outcome.len();
            usage.index += 1;
        }
        if let Some(Change::Version(switch)) = &batch.change
            && header.next_epoch > header.epoch
        {
            self.cluster_version = switch.version;
        }
        Ok(())
    }

    fn request(
        &mut self,
        request: &SignedRequest,
        outcome: &[u8],
        usage: &mut Usage<'_>,
    ) -> Result<(), Broken> {
        let (Some(operations), Ok(Outcome::Executed(result))) =
            (request.operations(), wire::decode(outcome, wire::FRAME_BYTES_MAX))
        else {
            return Ok(());
        };
        if let Some(call) = Request::decode(operations) {
            let found = Answer::decode(&result);
            // The model does not know when exactly the results of a block are too large.
            if usage.result_bytes > ANSWER_BYTES_MAX && found == Some(Failure::Busy.into()) {
                return Ok(());
            }
            let expected = (self.cluster_version > ClusterVersion::FIRST)
                .then(|| self.call(call, request.key().client, usage));
            return self.compare(&call, found, expected, usage);
        }
        if let Some((operation, reply)) = Operation::decode(operations).zip(Reply::decode(&result))
        {
            return self.govern(request.digest(), operation, reply, usage);
        }
        for (key, change) in changes(request, outcome) {
            let Some(own) = key.strip_prefix(PREFIX.as_bytes()) else { continue };
            if self.is_closed {
                return Err((ROWS, format!("a client changes {}", key.escape_ascii())));
            }
            match change {
                KeyChange::Put { value, .. } => self.rows.insert(own.to_vec(), value),
                KeyChange::Delete => self.rows.remove(own),
            };
        }
        Ok(())
    }

    fn call(&mut self, call: Request<'_>, key: ClientId, usage: &mut Usage<'_>) -> Answer {
        let founding = usage.genesis.clients.iter().find(|client| client.key == key);
        let client =
            self.added_clients.get(&key).or(founding).expect("the client of a call").clone();
        let used = usage.fuel.get(&client.organization).copied().unwrap_or(0);
        if used + fuel::CALL_MAX > ORGANIZATION_FUEL_MAX {
            return Failure::Busy.into();
        }
        let has_keys = call.kind == Kind::Call && self.cluster_version >= ClusterVersion::THIRD;
        let Some((application, key)) = call.application.split_once('#').filter(|_| has_keys) else {
            return self.invoke(call, client, usage);
        };
        let key = (client.organization.clone(), key.to_owned());
        if let Some((position, input)) = self.keyed_calls.get(&key) {
            reached!("a call has the idempotency key of an earlier one");
            let failure = if input == call.json { Failure::Repeated } else { Failure::KeyReused };
            return failure(*position).into();
        }
        let answer = self.invoke(Request { application, ..call }, client, usage);
        if !matches!(answer.reply, Err(Failure::Unknown | Failure::Suspended | Failure::Reader)) {
            let position = RequestPosition { height: self.height, index: usage.index };
            self.keyed_calls.insert(key, (position, call.json.to_owned()));
        }
        answer
    }

    fn invoke(&mut self, call: Request<'_>, client: ClientEntry, usage: &mut Usage<'_>) -> Answer {
        let Some(code) = self.in_force.filter(|code| code.name == call.application) else {
            return Failure::Unknown.into();
        };
        let mut caller = Caller::of(&client.organization);
        (caller.key, caller.prefix) = (*client.key.as_bytes(), client.prefix);
        if client.role == Role::Admin {
            caller.role = conclave_application::Role::Admin;
        }
        let invocation = match call.kind {
            _ if self.is_suspended => return Failure::Suspended.into(),
            Kind::Call if client.role == Role::Reader => return Failure::Reader.into(),
            Kind::Call => Invocation::Call(&caller, call.json),
            Kind::Query => Invocation::Query(call.json),
        };
        let (answer, fuel) = self.run(&code, invocation, usage);
        let surcharge = 3
            * fuel.saturating_sub(1_000_000)
            * u64::from(self.cluster_version >= ClusterVersion::THIRD);
        *usage.fuel.entry(client.organization).or_default() += fuel + surcharge;
        answer
    }

    fn govern(
        &mut self,
        request: Digest,
        operation: Operation,
        reply: Reply,
        usage: &Usage<'_>,
    ) -> Result<(), Broken> {
        match operation {
            _ if matches!(reply, Reply::Denied(_)) => return Ok(()),
            Operation::Propose { motion: Motion::DeployModule { digest, .. }, evidence }
                if self.cluster_version < ClusterVersion::THIRD
                    || digest != conclave_module::digest(&evidence) =>
            {
                return Err((
                    RESULTS,
                    "a module is proposed too early, or under another digest".to_owned(),
                ));
            }
            Operation::Propose { motion, .. } => _ = self.proposals.insert(request, motion),
            Operation::Approve(_) => {}
            Operation::AddClient { join, role, prefix } => {
                let (key, organization) = (join.value.key, join.value.organization);
                self.added_clients.insert(key, ClientEntry { key, organization, role, prefix });
                return Ok(());
            }
            _ => return Ok(()),
        }
        let (proposal, answer) = match reply {
            Reply::Voted { proposal, votes, quorum } if votes >= quorum => (proposal, None),
            Reply::Deployed { proposal, answer } => (proposal, Some(answer)),
            _ => return Ok(()),
        };
        let motion = self.proposals.remove(&proposal);
        if let Some((deploy, digest)) = motion.as_ref().and_then(Motion::deployment) {
            if matches!(motion, Some(Motion::DeployModule { .. })) && digest != self.good_module {
                return self.compare(deploy, answer, Some(Failure::BadModule.into()), usage);
            }
            if self.digests.get(&deploy.version).is_some_and(|known| Some(*known) != digest) {
                return Err((RESULTS, format!("{deploy:?} runs again with another digest")));
            }
            let code = self.versions.find(&deploy.application, deploy.version).copied();
            let expected = self.deploy(code.expect("a known version"), &deploy.setup, usage);
            if expected.reply != Err(Failure::PrefixHasKeys) {
                self.digests.extend(digest.map(|digest| (deploy.version, digest)));
            }
            return self.compare(deploy, answer, Some(expected), usage);
        }
        match motion {
            Some(Motion::ReservePrefix { prefix, .. }) if prefix == PREFIX => self.is_closed = true,
            Some(Motion::ReservePrefix { prefix, .. }) if self.is_closed => {
                return Err((ROWS, format!("another application gets the prefix {prefix}")));
            }
            Some(Motion::Suspend { suspended, .. }) => {
                (self.is_suspended, self.has_news) = (suspended, true);
            }
            Some(Motion::AddReplica { join, .. } | Motion::AddOrganization { join, .. }) => {
                self.organizations.insert(join.value.organization);
            }
            Some(Motion::SetOrganization { name, .. }) => _ = self.organizations.insert(name),
            Some(Motion::RemoveOrganization { name }) => _ = self.organizations.remove(&name),
            _ => {}
        }
        Ok(())
    }

    fn deploy(&mut self, code: Code, setup: &str, usage: &Usage<'_>) -> Answer {
        if !self.is_closed && !self.rows.is_empty() {
            return Failure::PrefixHasKeys.into();
        }
        let previous = self.in_force.map(|code| code.version);
        let (answer, _) = self.run(&code, Invocation::Deploy(previous, setup), usage);
        if answer.reply.is_ok() {
            (self.in_force, self.is_closed, self.has_news) = (Some(code), true, true);
        }
        answer
    }

    /// Runs the application and applies its writes. Their versions are 0, since the model counts none.
    fn run(&mut self, code: &Code, invocation: Invocation<'_>, usage: &Usage<'_>) -> (Answer, u64) {
        let run = code.run(self, usage.environment(fuel::CALL_MAX), invocation);
        let reply = run.reply.map_err(|fault| match fault {
            Fault::Refused(refused) => Failure::Refused(refused.reason().to_owned()),
            Fault::Malformed => Failure::Malformed,
            Fault::Panicked => Failure::Panicked,
            Fault::OutOfFuel => Failure::OutOfFuel,
        });
        let mut writes = Vec::new();
        for (own, value) in run.writes.into_iter().filter(|_| reply.is_ok()) {
            let key = [PREFIX.as_bytes(), &own].concat();
            match &value {
                Some(value) => _ = self.rows.insert(own, value.clone()),
                None if self.rows.remove(&own).is_none() => continue,
                None => {}
            }
            writes.push(Write { key, put: value.map(|value| (0, value.into())) });
        }
        (Answer { writes, reply }, run.fuel)
    }

    /// Compares a replica's answer with the model's, and then checks the invariant if a row has changed.
    fn compare(
        &self,
        asked: &dyn std::fmt::Debug,
        mut found: Option<Answer>,
        expected: Option<Answer>,
        usage: &Usage<'_>,
    ) -> Result<(), Broken> {
        let writes = found.iter_mut().flat_map(|answer| &mut answer.writes);
        writes.filter_map(|write| write.put.as_mut()).for_each(|(version, _)| *version = 0);
        if found != expected {
            let (found, expected) = (describe(found), describe(expected));
            return Err((RESULTS, format!("{asked:?} gave {found}, and in the model {expected}")));
        }
        let has_written = found.is_some_and(|answer| !answer.writes.is_empty());
        let Some(code) = self.in_force.filter(|_| has_written) else { return Ok(()) };
        let checked = code.run(self, usage.environment(u64::MAX), Invocation::Check).reply;
        checked.map(drop).map_err(|fault| (INVARIANT, format!("after {asked:?}: {fault:?}")))
    }
}

impl Usage<'_> {
    fn environment(&self, fuel: u64) -> Environment {
        let limits = &self.genesis.limits;
        Environment {
            height: self.header.height.0,
            time_ms: self.header.timestamp.0,
            key_bytes_max: limits.key_bytes_max as usize - PREFIX.len(),
            value_bytes_max: limits.value_bytes_max as usize,
            fuel,
        }
    }
}

impl Rows for Model {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        Ok(self.rows.get(key).cloned())
    }

    fn visit(&self, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused> {
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let _ = self.rows.range::<[u8], _>(bounds).try_for_each(|(key, value)| visitor(key, value));
        Ok(())
    }

    fn is_organization(&self, name: &str) -> bool {
        self.organizations.contains(name)
    }
}

fn describe(answer: Option<Answer>) -> String {
    let Some(Answer { writes, reply }) = answer else {
        return "no application's answer".to_owned();
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let write =
        |Write { key, put }: &Write| (text(key), put.as_ref().map(|(_, value)| text(value)));
    format!("{reply:?} with the writes {:?}", writes.iter().map(write).collect::<BTreeMap<_, _>>())
}
