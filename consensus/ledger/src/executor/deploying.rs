//! The last vote for a deployment or a configuration, which runs the application's code.

use super::Executor;
use crate::applications::Program;
use crate::overlay::BlockView;
use crate::registry::interpreter_failed;
use crate::state_machine::StateMachine;
use crate::storage::{Storage, TableReader};
use conclave_application::host::{Function, Invocation};
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_module::{LoadError, Module};
use conclave_protocol::applications::{Answer, Deploy, Failure, Version};
use conclave_protocol::governance::extended::Motion;
use conclave_protocol::governance::{Operation, Reply};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{ClientId, RequestPosition, Timestamp};

/// The sender of a request, its position and its block's time.
pub(super) type Sent = (ClientId, RequestPosition, Timestamp);

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Whether this operation could run an application's `deploy` or `configure`, whose answer may be large.
    pub(super) fn may_run_application(&self, operation: &Operation) -> bool {
        let runs = |id| {
            self.registry.proposed_deployment(id).is_some()
                || self.registry.extended_motion(id).is_some()
        };
        matches!(operation, Operation::Propose { motion, .. } if motion.deployment().is_some())
            || matches!(operation, Operation::Approve(id) if runs(id))
    }

    /// Deploys or configures an application if the vote with this reply was the last one needed. Returns the final reply.
    pub(super) fn run_if_approved(
        &mut self,
        view: &mut BlockView<'_, S>,
        reply: Reply,
        vote: Sent,
    ) -> Result<Reply, StorageError> {
        let Reply::Voted { proposal, votes, quorum } = reply else { return Ok(reply) };
        let answer = if votes < quorum {
            return Ok(reply);
        } else if let Some((deploy, digest)) = self.registry.proposed_deployment(&proposal) {
            self.deploy(view, (proposal, &deploy.clone(), digest), vote)?
        } else if let Some(Motion::Configure { application, setup }) =
            self.registry.extended_motion(&proposal)
        {
            let answer = match self.configurable(&*view, &application)? {
                Ok((prefix, module)) => {
                    self.site(prefix, vote).run(view, module, Function::Configure(&setup))?.0
                }
                Err(failure) => failure.into(),
            };
            self.registry.conclude_configuration(
                view,
                vote.2,
                (proposal, &application, &setup),
                answer.reply.is_ok(),
            );
            answer
        } else {
            return Ok(reply);
        };
        Ok(Reply::Deployed { proposal, answer })
    }

    /// The prefix and the module of an application that can be configured. That includes a suspended one, so that the owners can
    /// correct a setting before they resume it.
    pub(super) fn configurable(
        &self,
        view: &dyn TableReader,
        name: &str,
    ) -> Result<Result<(&str, Program<'_>), Failure>, StorageError> {
        let deployment = self.registry.deployments().0.get(name);
        Ok(match deployment.zip(self.program_in_force(view, name)?) {
            Some((deployment, module @ Program::Module(_))) => Ok((&deployment.prefix, module)),
            Some((_, Program::Native(_))) => {
                Err(Failure::Refused("only a module can be configured".to_owned()))
            }
            None => Err(Failure::Unknown),
        })
    }

    fn deploy(
        &mut self,
        view: &mut BlockView<'_, S>,
        (proposal, deploy, digest): (Digest, &Deploy, Option<Digest>),
        vote @ (_, position, timestamp): Sent,
    ) -> Result<Answer, StorageError> {
        let mut ran = Some(position);
        let answer = if self.registry.finds_foreign_keys(&*view, deploy)? {
            ran = None;
            Failure::PrefixHasKeys.into()
        } else if let Some(bytes) = self.registry.proposed_module(&*view, &proposal)? {
            self.deploy_module(view, deploy, bytes, vote)?
        } else {
            self.deploy_native(view, deploy, digest, vote)?
        };
        self.registry.conclude_deployment(
            view,
            timestamp,
            proposal,
            (ran, answer.reply.as_ref().err()),
        );
        Ok(answer)
    }

    /// Only the last vote checks and translates a module, so that no single owner can keep the replicas busy with that.
    fn deploy_module(
        &mut self,
        view: &mut BlockView<'_, S>,
        deploy: &Deploy,
        bytes: Vec<u8>,
        vote: Sent,
    ) -> Result<Answer, StorageError> {
        let module = match Module::load(&deploy.application, deploy.version, &bytes) {
            Ok(module) => module,
            Err(LoadError::Bad(_)) if !mistake!("bad-module-stops-replicas") => {
                return Ok(Failure::BadModule.into());
            }
            Err(error) => return Err(interpreter_failed(&deploy.application, &error)),
        };
        if module.needs_version_4()
            && !self.rules().has_extended_imports
            && !mistake!("new-imports-before-switch")
        {
            return Ok(Failure::BadModule.into());
        }
        if module.has_events()
            && let Some(failure) = self.registry.refusal_of_events(&*view, deploy)?
        {
            return Ok(failure.into());
        }
        let answer = self.run_deploy(view, deploy, Program::Module(&module), vote)?;
        if answer.reply.is_ok() {
            if module.has_events() {
                self.registry.close_event_prefix(view, deploy);
            }
            self.registry.set_module(view, &deploy.application, module, bytes);
        }
        Ok(answer)
    }

    fn deploy_native(
        &mut self,
        view: &mut BlockView<'_, S>,
        deploy: &Deploy,
        digest: Option<Digest>,
        vote: Sent,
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
        vote: Sent,
    ) -> Result<Answer, StorageError> {
        reached!("an application is deployed");
        let previous =
            self.registry.deployments().0.get(&deploy.application).and_then(|it| it.version);
        let site = self.site(&deploy.prefix, vote);
        Ok(site.run(view, program, Invocation::Deploy(previous, &deploy.setup).into())?.0)
    }
}
