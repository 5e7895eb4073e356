//! The model of a run with an application. It runs the application's code on rows of its own, and shares no other code
//! with the executor.

use super::events::{ExpectedEvents, STREAMS, Streams};
use super::module::Modules;
use super::{EVENTS, PREFIX, Workload};
use crate::check::key_roles::ClientEntries;
use crate::check::store::Broken;
use conclave_application::host::{
    Code, Environment, Fault, Function, Invocation, Report, Rows, Visitor,
};
use conclave_application::{Applications, Caller, Refused, fuel};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use conclave_ledger::applications::{DEBT_MAX, ORGANIZATION_FUEL_MAX, REPAID_PER_BLOCK};
use conclave_protocol::applications::{Answer, Failure, Request, RequestKind, Write};
use conclave_protocol::governance::{Motion, Operation, Reply, extended};
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::kv::limits::ANSWER_BYTES_MAX;
use conclave_protocol::membership::{ClientEntry, Genesis, Role};
use conclave_protocol::message::{Batch, BatchChange, BlockHeader, BlockResult, SignedRequest};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::types::{ClientId, RequestPosition, Sequence};
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::wire;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The application's own `check` holds after every change.
pub const INVARIANT: &str = "the application's invariant";

/// Every call and deployment has the reply and the writes that the model gives it.
pub const RESULTS: &str = "calls have the model's results";

/// Once its prefix is closed, nothing but the application changes a key there.
pub const ROWS: &str = "only the application changes its rows";

/// A block with its results.
pub(crate) type Block<'a> = (&'a BlockHeader, &'a Batch, &'a [BlockResult]);

/// The application's state after the highest block that a sound replica executed.
pub struct Model {
    versions: Applications,
    height: Sequence,
    cluster_version: ClusterVersion,
    modules: Option<Modules>,
    /// The rows under the prefix, by their keys without it.
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    is_closed: bool,
    in_force: Option<Code>,
    is_module: bool,
    is_suspended: bool,
    /// Whether the prefix of the events is closed, and the keys that clients have left there before.
    has_events: bool,
    planted_events: BTreeSet<Vec<u8>>,
    streams: Streams,
    /// The events of the last run, until its result is compared.
    expected_events: Option<ExpectedEvents>,
    /// The fuel that counts against each organization: its debt, or before version 4 its use in this block.
    fuel: BTreeMap<String, u64>,
    /// The setup of each proposal to configure that can still pass.
    configurations: BTreeMap<Digest, String>,
    /// Whether the application was deployed, suspended or resumed since somebody last asked.
    has_news: bool,
    organizations: BTreeSet<String>,
    clients: ClientEntries,
    proposals: BTreeMap<Digest, Motion>,
    /// The digest of each version that has run with one.
    digests: BTreeMap<u32, Digest>,
    /// The first call with each idempotency key of each organization, and its input. No run uses a key for a whole day.
    keyed_calls: BTreeMap<(String, String), (RequestPosition, String)>,
}

/// The block that is being executed, and what its requests have used so far.
struct BlockUsage<'a> {
    genesis: &'a Genesis,
    header: &'a BlockHeader,
    /// The place of the present request.
    index: u32,
    result_bytes: usize,
}

impl Model {
    pub(crate) fn new(workload: &Workload, organizations: &[String], seed: u64) -> Self {
        Self {
            versions: workload.versions.clone(),
            height: Sequence(0),
            cluster_version: ClusterVersion::FIRST,
            modules: workload.modules.clone(),
            rows: BTreeMap::new(),
            is_closed: false,
            in_force: None,
            is_module: false,
            is_suspended: false,
            has_events: false,
            planted_events: BTreeSet::new(),
            streams: Streams::new(seed),
            expected_events: None,
            fuel: BTreeMap::new(),
            configurations: BTreeMap::new(),
            has_news: false,
            organizations: organizations.iter().cloned().collect(),
            clients: ClientEntries::default(),
            proposals: BTreeMap::new(),
            digests: BTreeMap::new(),
            keyed_calls: BTreeMap::new(),
        }
    }

    pub(crate) fn height(&self) -> Sequence {
        self.height
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(crate) fn has_events(&self) -> bool {
        self.has_events
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.rows.iter().map(|(key, value)| (key.as_slice(), value.as_slice()))
    }

    /// Whether the application was deployed, suspended or resumed since the last call of this.
    pub(crate) fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    /// Executes a block, if it is the next one.
    pub(crate) fn execute(&mut self, block: Block<'_>, genesis: &Genesis) -> Result<(), Broken> {
        let (header, batch, results) = block;
        if header.height <= self.height {
            return Ok(());
        }
        assert_eq!(header.height, self.height.next(), "the model misses a block");
        self.height = header.height;
        let repaid = if self.has_version_4() { REPAID_PER_BLOCK } else { u64::MAX };
        self.fuel.values_mut().for_each(|debt| *debt = debt.saturating_sub(repaid));
        let mut usage = BlockUsage { genesis, header, index: 0, result_bytes: 0 };
        for (request, result) in batch.requests.iter().zip(results) {
            self.request(request, &result.outcome, &mut usage)?;
            usage.result_bytes += result.outcome.len();
            usage.index += 1;
            if self.has_events {
                self.streams.consume().map_err(|what| (STREAMS, what))?;
            }
        }
        if let Some(BatchChange::Version(switch)) = &batch.change
            && header.next_epoch > header.epoch
        {
            self.cluster_version = switch.version;
        }
        Ok(())
    }

    fn has_version_4(&self) -> bool {
        self.cluster_version >= ClusterVersion::FOURTH
    }

    fn request(
        &mut self,
        request: &SignedRequest,
        outcome: &[u8],
        usage: &mut BlockUsage<'_>,
    ) -> Result<(), Broken> {
        let Ok(decoded) = wire::decode(outcome, wire::FRAME_BYTES_MAX) else { return Ok(()) };
        let (Some(operations), Outcome::Executed(result)) = (request.operations(), decoded) else {
            return Ok(());
        };
        self.clients.follow(request, &result);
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
        let operation = Operation::decode(operations);
        let is_recovery = matches!(operation, Some(Operation::Recover(_)));
        if let Some((operation, reply)) = operation.zip(Reply::decode(&result))
            && !is_recovery
        {
            return self.govern(request.digest(), operation, reply, usage);
        }
        if let Some(extended::Operation::Propose(extended::Motion::Configure { setup, .. })) =
            extended::Operation::decode(operations)
            && let Some(reply) = Reply::decode(&result)
        {
            self.configurations.insert(request.digest(), setup);
            return self.govern(
                request.digest(),
                Operation::Approve(request.digest()),
                reply,
                usage,
            );
        }
        for (key, change) in changes(request, outcome) {
            if key.starts_with(EVENTS.as_bytes()) && self.has_events {
                return Err((ROWS, format!("a client plants {}", key.escape_ascii())));
            }
            if key.starts_with(EVENTS.as_bytes()) && change != KeyChange::Delete {
                self.planted_events.insert(key.clone());
            } else {
                self.planted_events.remove(&key);
            }
            let Some(own) = key.strip_prefix(PREFIX.as_bytes()) else { continue };
            // A prefix is reserved so that a recovery can fill it.
            if self.is_closed && !(is_recovery && self.in_force.is_none()) {
                return Err((ROWS, format!("a client changes {}", key.escape_ascii())));
            }
            match change {
                KeyChange::Put { value, .. } => self.rows.insert(own.to_vec(), value),
                KeyChange::Delete => self.rows.remove(own),
            };
        }
        Ok(())
    }

    fn call(&mut self, call: Request<'_>, key: ClientId, usage: &mut BlockUsage<'_>) -> Answer {
        let client = self.clients.get(key, usage.genesis).expect("the client of a call");
        let used = self.fuel.get(&client.organization).copied().unwrap_or(0);
        let most =
            if self.has_version_4() { DEBT_MAX } else { ORGANIZATION_FUEL_MAX - fuel::CALL_MAX };
        if used > most {
            return Failure::Busy.into();
        }
        let has_keys =
            call.kind == RequestKind::Call && self.cluster_version >= ClusterVersion::THIRD;
        let Some((application, _)) = call.application.split_once('#').filter(|_| has_keys) else {
            return self.invoke(call, client, usage);
        };
        let key = (client.organization.clone(), call.application.to_owned());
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

    fn invoke(
        &mut self,
        call: Request<'_>,
        client: ClientEntry,
        usage: &mut BlockUsage<'_>,
    ) -> Answer {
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
            RequestKind::Call if client.role == Role::Reader => return Failure::Reader.into(),
            RequestKind::Call => Invocation::Call(&caller, call.json),
            RequestKind::Query => Invocation::Query(call.json),
        };
        let (answer, fuel) = self.run((code, self.is_module), invocation.into(), usage);
        let surcharge = 3
            * fuel.saturating_sub(1_000_000)
            * u64::from(self.cluster_version == ClusterVersion::THIRD);
        *self.fuel.entry(client.organization).or_default() += fuel + surcharge;
        answer
    }

    fn govern(
        &mut self,
        request: Digest,
        operation: Operation,
        reply: Reply,
        usage: &BlockUsage<'_>,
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
            _ => return Ok(()),
        }
        let (proposal, answer) = match reply {
            Reply::Voted { proposal, votes, quorum } if votes >= quorum => (proposal, None),
            Reply::Deployed { proposal, answer } => (proposal, Some(answer)),
            _ => return Ok(()),
        };
        let motion = self.proposals.remove(&proposal);
        if let Some((deploy, digest)) = motion.as_ref().and_then(Motion::deployment) {
            if !self.is_closed && !self.rows.is_empty() {
                return self.compare(deploy, answer, Some(Failure::PrefixHasKeys.into()), usage);
            }
            if let Some(module) = motion.as_ref().and_then(Motion::module) {
                let expected = self.deploy_module(module, &deploy.setup, usage);
                return self.compare(deploy, answer, Some(expected), usage);
            }
            if self.digests.get(&deploy.version).is_some_and(|known| Some(*known) != digest) {
                return Err((RESULTS, format!("{deploy:?} runs again with another digest")));
            }
            let code = self.versions.find(&deploy.application, deploy.version).copied();
            let expected =
                self.deploy((code.expect("a known version"), false), &deploy.setup, usage);
            self.digests.extend(digest.map(|digest| (deploy.version, digest)));
            return self.compare(deploy, answer, Some(expected), usage);
        }
        if answer.is_some() {
            let setup = self.configurations.remove(&proposal);
            let setup =
                setup.ok_or((RESULTS, "a proposal passes that should be void".to_owned()))?;
            let expected = self.configure(&setup, usage);
            return self.compare(&setup, answer, Some(expected), usage);
        }
        let own = self.versions.codes()[0].name;
        match motion {
            Some(Motion::ReservePrefix { application, prefix })
                if application == own && prefix == PREFIX =>
            {
                self.has_events |= std::mem::replace(&mut self.is_closed, true);
                if self.has_events
                    && (!self.planted_events.is_empty()
                        || self.cluster_version < ClusterVersion::FIFTH)
                {
                    return Err((
                        ROWS,
                        "a second reservation passes too early, or over keys".to_owned(),
                    ));
                }
            }
            Some(Motion::ReservePrefix { application, prefix })
                if self.is_closed && (application == own || prefix.starts_with(PREFIX)) =>
            {
                return Err((ROWS, format!("{application} gets the prefix {prefix}")));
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

    fn deploy_module(&mut self, digest: Digest, setup: &str, usage: &BlockUsage<'_>) -> Answer {
        let Modules { emitting, plain, .. } = self.modules.as_ref().expect("the run has modules");
        if digest == conclave_module::digest(&plain.0) {
            return self.deploy((plain.1, true), setup, usage);
        }
        if digest != conclave_module::digest(emitting) || !self.has_version_4() {
            return Failure::BadModule.into();
        }
        if !self.planted_events.is_empty() {
            return Failure::Refused(format!(
                "its events need the prefix {EVENTS}, which has keys"
            ))
            .into();
        }
        self.has_events = true;
        self.deploy((self.versions.codes()[0], true), setup, usage)
    }

    /// Takes the code, and whether it stands for a module.
    fn deploy(&mut self, program: (Code, bool), setup: &str, usage: &BlockUsage<'_>) -> Answer {
        let previous = self.in_force.map(|code| code.version);
        let (answer, _) = self.run(program, Invocation::Deploy(previous, setup).into(), usage);
        if answer.reply.is_ok() {
            (self.in_force, self.is_module) = (Some(program.0), program.1);
            (self.is_closed, self.has_news) = (true, true);
            self.configurations.clear();
        }
        answer
    }

    fn configure(&mut self, setup: &str, usage: &BlockUsage<'_>) -> Answer {
        let Some(code) = self.in_force.filter(|_| self.is_module) else {
            return Failure::Refused("only a module can be configured".to_owned()).into();
        };
        let (answer, _) = self.run((code, true), Function::Configure(setup), usage);
        if answer.reply.is_ok() {
            self.configurations.clear();
            if self.cluster_version >= ClusterVersion::FIFTH {
                self.proposals
                    .retain(|_, it| it.deployment().is_none_or(|(it, _)| it.setup == setup));
            }
        }
        self.has_news = true;
        answer
    }

    /// Runs the application and applies its writes. Their versions are 0, since the model counts none.
    fn run(
        &mut self,
        (code, is_module): (Code, bool),
        function: Function<'_>,
        usage: &BlockUsage<'_>,
    ) -> (Answer, u64) {
        let fuel =
            if is_module && self.has_version_4() { fuel::MODULE_MAX } else { fuel::CALL_MAX };
        let Report { mut run, events, forgotten, .. } =
            code.report(self, usage.environment(fuel), function);
        if run.reply.is_ok() && !is_module && !events.is_empty() {
            run.reply = Err(Refused::new("only a module can have events").into());
        }
        let caller = if let Function::Invoke(Invocation::Call(caller, _)) = function {
            Some(caller)
        } else {
            None
        };
        let caller = caller.map(|it| (it.organization.clone(), ClientId::from_bytes(it.key)));
        let origin = (
            RequestPosition { height: self.height, index: usage.index },
            usage.header.timestamp,
            caller,
        );
        self.expected_events =
            run.reply.is_ok().then_some(ExpectedEvents { events, forgotten, origin });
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
        &mut self,
        asked: &dyn std::fmt::Debug,
        mut found: Option<Answer>,
        expected: Option<Answer>,
        usage: &BlockUsage<'_>,
    ) -> Result<(), Broken> {
        let of_events = |it: &mut Write| it.key.starts_with(EVENTS.as_bytes());
        let of_events =
            found.iter_mut().flat_map(|it| it.writes.extract_if(.., of_events)).collect();
        let writes = found.iter_mut().flat_map(|answer| &mut answer.writes);
        writes.filter_map(|write| write.put.as_mut()).for_each(|(version, _)| *version = 0);
        if found != expected {
            let (found, expected) = (describe(found), describe(expected));
            return Err((RESULTS, format!("{asked:?} gave {found}, and in the model {expected}")));
        }
        let appended = self.streams.append(of_events, self.expected_events.take());
        appended.map_err(|what| (RESULTS, format!("after {asked:?}: {what}")))?;
        let has_written = found.is_some_and(|answer| !answer.writes.is_empty());
        let Some(code) = self.in_force.filter(|_| has_written) else { return Ok(()) };
        let checked = code.run(self, usage.environment(u64::MAX), Invocation::Check).reply;
        checked.map(drop).map_err(|fault| (INVARIANT, format!("after {asked:?}: {fault:?}")))
    }
}

impl BlockUsage<'_> {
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
