//! Answers inquiries about applications, on the state at the tip.

use super::Executor;
use crate::common::authorize::Sender;
use crate::common::types::ClientId;
use crate::execution::applications::{Advice, Failure, Inquiry, Program};
use crate::execution::governance::{Deploy, SETUP_BYTES_MAX};
use crate::execution::state_machine::StateMachine;
use crate::execution::storage::{Storage, StorageError};
use conclave_application::host::{Invocation, Rows};
use conclave_application::{Forms, Input};
use serde_bytes::ByteBuf;
use std::ops::ControlFlow;

/// A page of rows ends after so many rows or bytes. Forms of more bytes are not shown.
const ROWS_MAX: usize = 512;
const BYTES_MAX: usize = 64 << 10;

/// The characters of an explanation, which may quote the input.
const EXPLANATION_MAX: usize = 500;

impl<S: Storage, M: StateMachine> Executor<S, M> {
    pub(super) fn advise(
        &self,
        (key, sender): (ClientId, &Sender),
        inquiry: Inquiry,
    ) -> Result<Advice, StorageError> {
        let running = |name: &str| {
            // A suspension is meant to keep all of an application's code from running.
            let is_suspended =
                self.registry.deployments().0.get(name).is_some_and(|it| it.suspended);
            if is_suspended { Ok(None) } else { self.program_in_force(&*self.storage, name) }
        };
        let advice = match inquiry {
            Inquiry::Forms(name) => running(&name)?
                .and_then(forms)
                .map(Advice::Forms)
                .filter(|it| it.encode().len() <= BYTES_MAX),
            Inquiry::Explain(name, input, json) => {
                running(&name)?.and_then(|it| explain(it, input, &json)).map(Advice::Explanation)
            }
            Inquiry::Rehearse(_) | Inquiry::Rows { .. } if *sender != Sender::Owner => None,
            Inquiry::Rehearse(deploy) => self.rehearse(key, &deploy)?,
            Inquiry::Rows { application, from, to } => {
                let Some(known) = self.registry.deployments().0.get(&application) else {
                    return Ok(Advice::None);
                };
                let site = self.site(&known.prefix, (self.tip.height, self.tip.timestamp), key);
                Some(site.with_rows(&*self.storage, |rows| {
                    page(rows, &from, to.as_ref().map(|to| &to[..]))
                })?)
            }
        };
        Ok(advice.unwrap_or(Advice::None))
    }

    fn rehearse(&self, owner: ClientId, deploy: &Deploy) -> Result<Option<Advice>, StorageError> {
        let Deploy { application, version, prefix, setup, .. } = deploy;
        let known = self.registry.deployments().0.get(application);
        let previous = known.and_then(|it| it.version);
        let is_denied = previous >= Some(*version)
            || setup.len() > SETUP_BYTES_MAX
            || known.is_some_and(|it| it.prefix != *prefix)
            || self.registry.finds_foreign_keys(&*self.storage, deploy)?;
        let Some(code) = self.applications.find(application, *version).filter(|_| !is_denied)
        else {
            return Ok(None);
        };
        let (site, code) = (
            self.site(prefix, (self.tip.height.next(), self.tip.timestamp), owner),
            Program::Native(code),
        );
        let run = site.try_out(&*self.storage, code, Invocation::Deploy(previous, setup))?;
        let failed = |fault| (Failure::from(fault), explain(code, Input::Setup, setup));
        Ok(Some(Advice::Rehearsed(run.reply.map(drop).map_err(failed))))
    }
}

fn forms(program: Program<'_>) -> Option<Forms> {
    match program {
        Program::Native(code) => code.forms(),
        Program::Module(module) => module.forms(),
    }
}

fn explain(program: Program<'_>, input: Input, json: &str) -> Option<String> {
    let words = match program {
        Program::Native(code) => code.explain(input, json),
        Program::Module(module) => module.explain(input, json),
    };
    Some(words?.chars().take(EXPLANATION_MAX).collect())
}

fn page(rows: &dyn Rows, from: &[u8], to: Option<&[u8]>) -> Advice {
    let (mut found, mut bytes, mut more) = (Vec::new(), 0, false);
    if to.is_none_or(|to| from < to) {
        // The site reports an error of the storage.
        let _ = rows.visit(from, to, &mut |key, value| {
            more = found.len() == ROWS_MAX || bytes >= BYTES_MAX;
            if more {
                return ControlFlow::Break(());
            }
            bytes += key.len() + value.len();
            found.push((ByteBuf::from(key), ByteBuf::from(value)));
            ControlFlow::Continue(())
        });
    }
    Advice::Rows(found, more)
}
