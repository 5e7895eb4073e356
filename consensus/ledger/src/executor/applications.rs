//! The executor's part in applications: calls, queries, and versions that this program lacks.

use super::Executor;
use super::deploying::Sent;
use super::leases::LeaseChanges;
use crate::applications::{Activity, BlockFuel, KeyedCall, Program, Site, caller};
use crate::overlay::BlockView;
use crate::registry::Registry;
use crate::sessions::SessionTable;
use crate::state_machine::{Context, StateMachine};
use crate::storage::{Storage, TableReader};
use conclave_application::Applications;
use conclave_application::host::Invocation;
use conclave_crypto::{mistake, reached};
use conclave_protocol::applications::{Answer, Build, Failure, Request, RequestKind, Version};
use conclave_protocol::kv::limits::ANSWER_BYTES_MAX;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{ClientId, RequestPosition, Timestamp};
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
        let by_nobody = self.at_tip(ClientId::from_bytes([0; 32]), Timestamp(0));
        for (name, deployment) in &self.registry.deployments().0 {
            let Some(code) = self.program_in_force(&*self.storage, name)? else { continue };
            let site = self.site(&deployment.prefix, by_nobody);
            let (answer, _) =
                site.run(&mut BlockView::new(&*self.storage), code, Invocation::Check.into())?;
            if let Err(failure) = answer.reply {
                return Ok(Some(format!("{name}: {failure}")));
            }
        }
        Ok(None)
    }

    /// Whether these operations are for an application, in a cluster that knows applications. Before the switch they
    /// are a malformed transaction.
    pub(super) fn is_for_application(&self, operations: &[u8]) -> bool {
        Request::is_in(operations)
            && (self.rules().has_applications || mistake!("application-before-switch"))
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
        // No run has an answer above `ANSWER_BYTES_MAX`.
        if !fuel.suffices(view, organization)? || context.answer_bytes_max < ANSWER_BYTES_MAX {
            reached!("a call of an application is told that the block is busy");
            return Ok(Answer::from(Failure::Busy).encode());
        }
        let request = Request::decode(operations);
        let plain =
            request.and_then(|it| it.without_key()).filter(|_| self.rules().has_idempotency_keys);
        let keyed = plain.and(request).map(|it| KeyedCall::new(organization, &it));
        if let Some(keyed) = &keyed
            && let Some(refusal) = keyed.refusal(view)?
        {
            return Ok(Answer::from(refusal).encode());
        }
        let (answer, used) = self.invoke(view, context, position, plain.or(request))?;
        // A refusal is remembered too, or a late copy could pay after its caller was told no.
        if let Some(keyed) = keyed
            && answer.reply.as_ref().err().is_none_or(Failure::is_of_application)
            && (answer.reply.is_ok() || !mistake!("refused-call-frees-its-key"))
        {
            keyed.remember(view, position, context.timestamp)?;
        }
        fuel.charge(organization, used);
        Ok(answer.encode())
    }

    /// Runs a call or a query, which is `None` if it is malformed. Returns its answer and the fuel that it used.
    pub(super) fn invoke(
        &self,
        view: &mut BlockView<'_, S>,
        context: &Context<'_>,
        position: RequestPosition,
        request: Option<Request<'_>>,
    ) -> Result<(Answer, u64), StorageError> {
        let fail = |failure| Ok((Answer::from(failure), 0));
        let Some(Request { kind, application, json }) = request else {
            return fail(Failure::Malformed);
        };
        let (prefix, code) = match self.callable(&*view, application)? {
            Ok(found) => found,
            Err(failure) => return fail(failure),
        };
        let site = self.site(prefix, (context.client.key, position, context.timestamp));
        match kind {
            RequestKind::Query => site.run(view, code, Invocation::Query(json).into()),
            RequestKind::Call => match caller(context.client) {
                Some(caller) => site.run(view, code, Invocation::Call(&caller, json).into()),
                None => fail(Failure::Reader),
            },
        }
    }

    /// The prefix and the code of an application that takes calls and queries.
    pub(super) fn callable(
        &self,
        view: &dyn TableReader,
        name: &str,
    ) -> Result<Result<(&str, Program<'_>), Failure>, StorageError> {
        // The version in force is in the table: `absent_version` was asked before the block or the read.
        let deployment = self.registry.deployments().0.get(name);
        Ok(match deployment.zip(self.program_in_force(view, name)?) {
            Some((it, _)) if it.suspended && !mistake!("suspended-application-runs") => {
                Err(Failure::Suspended)
            }
            Some((it, code)) => Ok((&it.prefix, code)),
            None => Err(Failure::Unknown),
        })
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
        if mistake!("native-code-overrides-module") {
            return Ok(native.or(module));
        }
        Ok(module.or(native))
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

    /// The place of a read by this key. It has the tip's time, or its client's if that is later.
    pub(super) fn at_tip(&self, client: ClientId, time: Timestamp) -> Sent {
        (
            client,
            RequestPosition { height: self.tip.height, index: 0 },
            self.tip.timestamp.max(time),
        )
    }

    pub(super) fn site<'a>(
        &'a self,
        prefix: &'a str,
        (client, position, timestamp): Sent,
    ) -> Site<'a> {
        Site {
            prefix,
            position,
            timestamp,
            client,
            configuration: self.configuration(),
            governance: self.registry.governance(),
            activity: &self.activity,
        }
    }
}
