//! The executor's part in applications: calls, queries, deployments, and versions that this program lacks.

use super::Executor;
use super::leases::LeaseChanges;
use crate::common::types::{ClientId, Sequence, Timestamp};
use crate::common::version::ClusterVersion;
use crate::execution::applications::{
    Activity, Answer, BlockFuel, Build, Failure, KeyedCall, Kind, Program, Request, Site, Version,
    caller, interpreter_failed,
};
use crate::execution::governance::{Deploy, Operation, Reply};
use crate::execution::kv::ANSWER_BYTES_MAX;
use crate::execution::overlay::BlockView;
use crate::execution::registry::Registry;
use crate::execution::sessions::{RequestPosition, SessionTable};
use crate::execution::state_machine::{Context, StateMachine};
use crate::execution::storage::{Storage, StorageError, TableReader};
use conclave_application::Applications;
use conclave_application::host::Invocation;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_module::{LoadError, Module};
use std::sync::Arc;

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// The same executor with the code of these applications. Without this it has none.
    #[must_use]
    pub fn with_applications(mut self, applications: Applications) -> Self {
        self.builds.own = Build::all_in(&applications);
        Self { applications, ..self }
    }

    /// Shows other threads which application runs.
    #[must_use]
    pub fn activity(&self) -> Arc<Activity> {
        Arc::clone(&self.activity)
    }

    /// The version that the next block needs and this program lacks. Nothing is executed from then on.
    #[must_use]
    pub fn lacking(&self) -> Option<&Version> {
        self.lacking.as_ref()
    }

    /// Checks the invariant of each application at the tip, and says how the first one is broken. Replicas never do
    /// this, since it has no bound.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn broken_invariant(&self) -> Result<Option<String>, StorageError> {
        let (block, nobody) =
            ((self.tip.height, self.tip.timestamp), ClientId::from_bytes([0; 32]));
        for (name, deployment) in &self.registry.deployments().0 {
            let Some(code) = self.program_in_force(&*self.storage, name)? else { continue };
            let site = self.site(&deployment.prefix, block, nobody);
            let (answer, _) =
                site.run(&mut BlockView::new(&*self.storage), code, Invocation::Check)?;
            if let Err(failure) = answer.reply {
                return Ok(Some(format!("{name}: {failure}")));
            }
        }
        Ok(None)
    }

    /// Whether these operations are for an application, in a cluster that knows applications. Before the switch they
    /// are a malformed transaction, as for the replicas of earlier releases.
    pub(super) fn is_for_application(&self, operations: &[u8]) -> bool {
        Request::is_in(operations)
            && (self.configuration().is_governed() || mistake!("application-before-switch"))
    }

    /// Executes an ordered call or query, and returns its result.
    pub(super) fn call_application(
        &self,
        view: &mut BlockView<'_, S>,
        context: &Context<'_>,
        position: RequestPosition,
        fuel: &mut BlockFuel,
        operations: &[u8],
    ) -> Result<Vec<u8>, StorageError> {
        let organization = &context.client.organization;
        // The fuel of a call keeps its answer below `ANSWER_BYTES_MAX`.
        if !fuel.suffices(organization) || context.answer_bytes_max < ANSWER_BYTES_MAX {
            reached!("a call of an application is told that the block is busy");
            return Ok(Answer::from(Failure::Busy).encode());
        }
        let request = Request::decode(operations);
        let plain = request
            .and_then(|it| it.without_key())
            .filter(|_| self.configuration().has(ClusterVersion::THIRD));
        let keyed = plain.and(request).map(|it| KeyedCall::new(organization, &it));
        if let Some(keyed) = &keyed
            && let Some(refusal) = keyed.refusal(view)?
        {
            return Ok(Answer::from(refusal).encode());
        }
        let (answer, used) = self.invoke(view, context, plain.or(request))?;
        // A refusal is remembered too, or a late copy could pay after its caller was told no.
        if let Some(keyed) = keyed
            && answer.reply.as_ref().err().is_none_or(Failure::is_of_application)
            && (answer.reply.is_ok() || !mistake!("refused-call-frees-its-key"))
        {
            keyed.remember(view, position, context.timestamp)?;
        }
        fuel.charge(organization, used, self.configuration().version);
        Ok(answer.encode())
    }

    /// Runs a call or a query, which is `None` if it is malformed. Returns its answer and the fuel that it used.
    pub(super) fn invoke(
        &self,
        view: &mut BlockView<'_, S>,
        context: &Context<'_>,
        request: Option<Request<'_>>,
    ) -> Result<(Answer, u64), StorageError> {
        let fail = |failure| Ok((Answer::from(failure), 0));
        let Some(Request { kind, application, json }) = request else {
            return fail(Failure::Malformed);
        };
        let Some(deployment) = self.registry.deployments().0.get(application) else {
            return fail(Failure::Unknown);
        };
        // The version in force is in the table: `absent_version` was asked before the block or the read.
        let Some(code) = self.program_in_force(&*view, application)? else {
            return fail(Failure::Unknown);
        };
        if deployment.suspended && !mistake!("suspended-application-runs") {
            return fail(Failure::Suspended);
        }
        let block = (context.height, context.timestamp);
        let site = self.site(&deployment.prefix, block, context.client.key);
        match kind {
            Kind::Query => site.run(view, code, Invocation::Query(json)),
            Kind::Call => match caller(context.client) {
                Some(caller) => site.run(view, code, Invocation::Call(&caller, json)),
                None => fail(Failure::Reader),
            },
        }
    }

    /// Whether this operation could run an application's `deploy`, whose answer may be large.
    pub(super) fn may_deploy(&self, operation: &Operation) -> bool {
        matches!(operation, Operation::Propose { motion, .. } if motion.deployment().is_some())
            || matches!(operation, Operation::Approve(id) if self.registry.proposed_deployment(id).is_some())
    }

    /// Deploys an application if the vote with this reply was the last one that it needed. Returns the final reply.
    pub(super) fn deploy_if_approved(
        &mut self,
        view: &mut BlockView<'_, S>,
        (owner, reply): (ClientId, Reply),
        (position, timestamp): (RequestPosition, Timestamp),
    ) -> Result<Reply, StorageError> {
        let Some((proposal, deploy, digest)) = self.approved_deployment(&reply) else {
            return Ok(reply);
        };
        let (mut ran, vote) = (Some(position), (owner, timestamp));
        let answer = if self.registry.finds_foreign_keys(&*view, &deploy)? {
            ran = None;
            Failure::PrefixHasKeys.into()
        } else if let Some(bytes) = self.registry.proposed_module(&*view, &proposal)? {
            self.deploy_module(view, &deploy, bytes, vote)?
        } else {
            self.deploy_native(view, &deploy, digest, vote)?
        };
        self.registry.conclude_deployment(
            view,
            timestamp,
            proposal,
            (ran, answer.reply.as_ref().err()),
        );
        Ok(Reply::Deployed { proposal, answer })
    }

    /// Only the last vote checks and translates a module, so that no single owner can keep the replicas busy with that.
    fn deploy_module(
        &mut self,
        view: &mut BlockView<'_, S>,
        deploy: &Deploy,
        bytes: Vec<u8>,
        vote: (ClientId, Timestamp),
    ) -> Result<Answer, StorageError> {
        let module = match Module::load(&deploy.application, deploy.version, &bytes) {
            Ok(module) => module,
            Err(LoadError::Bad(_)) if !mistake!("bad-module-stops-replicas") => {
                return Ok(Failure::BadModule.into());
            }
            Err(error) => return Err(interpreter_failed(&deploy.application, &error)),
        };
        let answer = self.run_deploy(view, deploy, Program::Module(&module), vote)?;
        if answer.reply.is_ok() {
            self.registry.set_module(view, &deploy.application, module, bytes);
        }
        Ok(answer)
    }

    fn deploy_native(
        &mut self,
        view: &mut BlockView<'_, S>,
        deploy: &Deploy,
        digest: Option<Digest>,
        vote: (ClientId, Timestamp),
    ) -> Result<Answer, StorageError> {
        let Deploy { application, version, .. } = deploy;
        let needed = Version { application: application.clone(), number: *version };
        let is_other = self.is_other_build(application, *version, digest);
        let code = self.applications.find(application, *version).copied();
        let Some(code) = code.filter(|_| !is_other || self.builds.are_accepted) else {
            // The block is abandoned, so nobody sees this answer.
            self.note_lacking(Some(needed));
            return Ok(Failure::Unknown.into());
        };
        self.note_other_build(is_other.then_some(needed));
        let answer = self.run_deploy(view, deploy, Program::Native(&code), vote)?;
        if answer.reply.is_ok() {
            self.registry.remove_module(view, application);
        }
        Ok(answer)
    }

    fn run_deploy(
        &self,
        view: &mut BlockView<'_, S>,
        deploy: &Deploy,
        program: Program<'_>,
        (owner, timestamp): (ClientId, Timestamp),
    ) -> Result<Answer, StorageError> {
        reached!("an application is deployed");
        let previous =
            self.registry.deployments().0.get(&deploy.application).and_then(|it| it.version);
        let site = self.site(&deploy.prefix, (self.tip.height.next(), timestamp), owner);
        Ok(site.run(view, program, Invocation::Deploy(previous, &deploy.setup))?.0)
    }

    /// The code of an application's version in force. A module overrides native code of the same version, which would
    /// use less fuel than on the other replicas.
    pub(super) fn program_in_force(
        &self,
        view: &dyn TableReader,
        name: &str,
    ) -> Result<Option<Program<'_>>, StorageError> {
        let Some(version) = self.registry.deployments().0.get(name).and_then(|it| it.version)
        else {
            return Ok(None);
        };
        let native = self.applications.find(name, version).map(Program::Native);
        let module = self.registry.module(view, name, version)?.map(Program::Module);
        Ok(if mistake!("native-code-overrides-module") {
            native.or(module)
        } else {
            module.or(native)
        })
    }

    /// A version that is in force and not in this program, as after a state transfer or a restart with another program.
    #[must_use]
    pub fn absent_version(&self) -> Option<Version> {
        let absent = self.registry.deployments().0.iter().find_map(|(name, deployment)| {
            let number = deployment.version?;
            let is_absent =
                !self.registry.has_module(name) && self.applications.find(name, number).is_none();
            is_absent.then(|| Version { application: name.clone(), number })
        });
        absent.or_else(|| self.other_build_in_force().filter(|_| !self.builds.are_accepted))
    }

    /// Stops execution at a version that this program lacks. A refusal in its place would be this replica's alone.
    pub(super) fn note_lacking(&mut self, version: Option<Version>) {
        if self.lacking.is_none() && !mistake!("missing-version-refuses-calls") {
            self.lacking = version;
        }
    }

    /// Forgets what the requests of a block that is not written have changed in memory.
    pub(super) fn abandon_block(&mut self) -> Result<(), StorageError> {
        reached!("a block deploys a version that this replica lacks");
        self.registry = Registry::load(&*self.storage)?;
        self.sessions = SessionTable::default();
        self.lease_changes = LeaseChanges::default();
        Ok(())
    }

    fn approved_deployment(&self, reply: &Reply) -> Option<(Digest, Deploy, Option<Digest>)> {
        let Reply::Voted { proposal, votes, quorum } = reply else { return None };
        let (deploy, digest) =
            self.registry.proposed_deployment(proposal).filter(|_| votes >= quorum)?;
        Some((*proposal, deploy.clone(), digest))
    }

    pub(super) fn site<'a>(
        &'a self,
        prefix: &'a str,
        (height, timestamp): (Sequence, Timestamp),
        client: ClientId,
    ) -> Site<'a> {
        Site {
            prefix: prefix.as_bytes(),
            height,
            timestamp,
            client,
            limits: &self.configuration().limits,
            governance: self.registry.governance(),
            activity: &self.activity,
        }
    }
}
