//! Answers inquiries about applications, on the state at the tip.

use super::Executor;
use super::deploying::Sent;
use super::store_motions::has_had_recovery;
use crate::applications::{KeyedCall, Program, caller};
use crate::state_machine::StateMachine;
use crate::storage::Storage;
use conclave_application::host::{Function, Invocation, Report, Rows};
use conclave_application::{Forms, Input};
use conclave_crypto::mistake;
use conclave_protocol::applications::{
    Advice, Deploy, DryRun, Failure, Inquiry, Request, RequestKind,
};
use conclave_protocol::authorize::Sender;
use conclave_protocol::governance::SETUP_BYTES_MAX;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{ClientId, RequestPosition, Timestamp};
use serde_bytes::ByteBuf;
use std::ops::ControlFlow;

/// A page of rows ends after so many rows or bytes.
const ROWS_MAX: usize = 512;
const BYTES_MAX: usize = 64 << 10;

/// The characters of an explanation or a panic, which may quote the input.
const EXPLANATION_MAX: usize = 500;

impl<S: Storage, M: StateMachine> Executor<S, M> {
    pub(super) fn advise(
        &self,
        (key, sender): (ClientId, &Sender),
        inquiry: &Inquiry,
    ) -> Result<Advice, StorageError> {
        // A suspension is meant to keep all of an application's code from running.
        let running = |name| self.callable(&*self.storage, name).map(|it| it.ok().map(|it| it.1));
        let advice = match inquiry {
            Inquiry::Forms(name) => {
                running(name)?.and_then(forms).map(Advice::Forms).filter(Advice::is_shown)
            }
            Inquiry::Explain(name, input, json) => {
                running(name)?.and_then(|it| explain(it, *input, json)).map(Advice::Explanation)
            }
            Inquiry::DryRun { application, input, json, time } => self
                .dry_run(sender, self.at_tip(key, *time), application, (*input, json))?
                .map(Advice::DryRun),
            Inquiry::Query { .. } => None,
            Inquiry::Recovery => Some(Advice::Recovery(has_had_recovery(&*self.storage)?)),
            Inquiry::KeyedCall { application, key } => {
                let Sender::Client(client) = sender else { return Ok(Advice::None) };
                let call = Request {
                    kind: RequestKind::Call,
                    application: &format!("{application}#{key}"),
                    json: "",
                };
                Some(Advice::KeyedCall(
                    KeyedCall::new(&client.organization, &call).first(&*self.storage)?,
                ))
            }
            _ if *sender != Sender::Owner && !mistake!("anybody-rehearses") => None,
            Inquiry::NativeForms(name, version) => {
                let forms = self.applications.find(name, *version).and_then(|it| it.forms());
                forms.map(Advice::Forms).filter(Advice::is_shown)
            }
            Inquiry::Rehearse(deploy) => self.rehearse(key, deploy)?,
            Inquiry::CheckEvents(deploy) => {
                let refusal = self.registry.refusal_of_events(&*self.storage, deploy)?;
                Some(Advice::Rehearsed(refusal.map_or(Ok(()), |it| Err((it, None)))))
            }
            Inquiry::Rows { application, from, to } => {
                let Some(known) = self.registry.deployments().0.get(application) else {
                    return Ok(Advice::None);
                };
                let site = self.site(&known.prefix, self.at_tip(key, Timestamp(0)));
                Some(site.with_rows(&*self.storage, |rows| {
                    page(rows, from, to.as_ref().map(|to| &to[..]))
                })?)
            }
        };
        Ok(advice.unwrap_or(Advice::None))
    }

    /// Returns `None` unless an owner tries a configuration, or a client a call or a query.
    fn dry_run(
        &self,
        sender: &Sender,
        (key, tip, time): Sent,
        application: &str,
        (input, json): (Input, &str),
    ) -> Result<Option<DryRun>, StorageError> {
        let view = &*self.storage;
        let caller = if let Sender::Client(client) = sender { caller(client) } else { None };
        let (function, found) = match (input, sender, &caller) {
            _ if self.absent_version().is_some() => return Ok(None),
            (Input::Setup, Sender::Owner, _) => {
                (Function::Configure(json), self.configurable(view, application)?)
            }
            (Input::Query, Sender::Client(_), _) => {
                (Invocation::Query(json).into(), self.callable(view, application)?)
            }
            (Input::Call, _, Some(caller)) => {
                (Invocation::Call(caller, json).into(), self.callable(view, application)?)
            }
            (Input::Call, Sender::Client(_), None) => return Ok(Some(Failure::Reader.into())),
            _ => return Ok(None),
        };
        let (prefix, program) = match found {
            Ok(found) => found,
            Err(failure) => return Ok(Some(failure.into())),
        };
        let height = tip.height.plus(u64::from(input != Input::Query));
        let site = self.site(prefix, (key, RequestPosition { height, ..tip }, time));
        let Report { run, events, forgotten, remark, .. } =
            site.try_out(view, program, function)?;
        let (fuel, fuel_max) = (run.fuel, site.fuel_max(program));
        Ok(Some(match run.reply.map_err(Failure::from) {
            Ok(reply) => {
                let writes = run
                    .writes
                    .into_iter()
                    .map(|(key, value)| (site.key(&key).into(), value.map(ByteBuf::from)));
                DryRun {
                    reply: Ok(reply),
                    writes: writes.collect(),
                    events,
                    forgotten,
                    fuel,
                    fuel_max,
                    remark,
                }
            }
            Err(failure) => {
                let field = (failure == Failure::Malformed).then(|| explain(program, input, json));
                let remark = field.flatten().unwrap_or_else(|| shortened(&remark));
                DryRun { fuel, fuel_max, remark, ..failure.into() }
            }
        }))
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
        let next = RequestPosition { height: self.tip.height.next(), index: 0 };
        let (site, code) =
            (self.site(prefix, (owner, next, self.tip.timestamp)), Program::Native(code));
        let run =
            site.try_out(&*self.storage, code, Invocation::Deploy(previous, setup).into())?.run;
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
    Some(shortened(&words?))
}

fn shortened(words: &str) -> String {
    words.chars().take(EXPLANATION_MAX).collect()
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
