//! The calls of the form, each with its idempotency key, so that one press pays once.
//!
//! An input keeps its key until the page has shown its outcome. Inputs may have secrets, so they stay in this process's
//! memory, and the browser stores only the keys. After a restart of the console, such a key can still be looked up. But
//! no input can be compared with its call any more, so the application gets no further call meanwhile.

use conclave_ledger::applications::IDEMPOTENCY_MS;
use conclave_protocol::json_fields::{self, Lists};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::time::{Duration, SystemTime};

use super::invocation::Invocation;

/// The most calls that are kept.
const CALLS_MAX: usize = 64;

/// How long a call may be sent again. The ledger remembers its key for twice as long, by a clock of its own.
const REPEATABLE: Duration = Duration::from_millis(IDEMPOTENCY_MS / 2);

/// The latest calls, the oldest first.
#[derive(Default)]
pub(super) struct Calls(VecDeque<Call>);

/// A call as the browser remembers it.
#[derive(Deserialize)]
pub(super) struct CallId {
    /// The application.
    pub name: String,
    /// The idempotency key.
    pub key: String,
}

/// What an attempt or a lookup has shown.
pub(super) enum Finding {
    /// The result that the ledger keeps for the key.
    Final(Value),
    /// This attempt has not run and never will, which says nothing about the others.
    Failed { outcome: Value, reason: String },
    /// The call may have run, or may still.
    Unknown(String),
}

/// A call, and what is known about it.
pub(super) struct Call {
    key: String,
    pub asked: Invocation,
    /// The wall clock goes on while the machine sleeps, as the ledger's does.
    created: SystemTime,
    /// The attempts that have not ended.
    running: usize,
    is_in_doubt: bool,
    /// Why the last attempt had no result.
    reason: Option<String>,
    outcome: Option<Value>,
}

impl Calls {
    /// The key for this input. `open` has the calls whose outcome the page has not shown yet.
    pub(super) fn key_for(
        &mut self,
        asked: Invocation,
        open: &[CallId],
        now: SystemTime,
    ) -> Result<String, &'static str> {
        let is_lost = |id| self.get(id).is_none_or(|it| it.is_expired(now));
        if open.iter().any(|id| id.name == asked.name && is_lost(id)) {
            return Err("the outcome of an earlier call is unknown, and this one may be the same");
        }
        self.0.retain(|it| !it.is_expired(now));
        let wanted = fields(&asked.input);
        let is_same = |call: &&mut Call| {
            let is_open = call.outcome.is_none() || open.iter().any(|it| it.key == call.key);
            is_open && call.asked.name == asked.name && fields(&call.asked.input) == wanted
        };
        if let Some(call) = self.0.iter_mut().find(is_same) {
            // A form that could not load the samples has asked for no readers, at either press.
            if asked.wrap.is_some_and(|it| *call.asked.wrap.get_or_insert_with(|| it.clone()) != it)
            {
                return Err("this input was already sent, with other readers or another subject");
            }
            return Ok(call.key.clone());
        }
        if self.0.len() == CALLS_MAX {
            let oldest = self.0.iter().position(|it| it.outcome.is_some());
            self.0.remove(oldest.ok_or("too many calls wait for their outcome")?);
        }
        let key = format!("console-{:032x}", rand::random::<u128>());
        self.0.push_back(Call {
            key: key.clone(),
            asked,
            created: now,
            running: 0,
            is_in_doubt: false,
            reason: None,
            outcome: None,
        });
        Ok(key)
    }

    /// Begins an attempt, and returns its input; `None` if the call must not be sent any more.
    pub(super) fn begin(&mut self, id: &CallId, now: SystemTime) -> Option<Invocation> {
        let call = self.get_mut(id).filter(|it| it.outcome.is_none() && !it.is_expired(now))?;
        call.running += 1;
        Some(call.asked.clone())
    }

    /// Ends an attempt.
    pub(super) fn end(&mut self, id: &CallId, finding: Finding) {
        let Some(call) = self.get_mut(id) else { return };
        call.running -= 1;
        match finding {
            Finding::Failed { outcome, .. } if !call.is_in_doubt && call.running == 0 => {
                call.settle(outcome);
            }
            Finding::Final(outcome) => call.settle(outcome),
            Finding::Failed { reason, .. } | Finding::Unknown(reason) => {
                (call.is_in_doubt, call.reason) = (true, Some(reason));
            }
        }
    }

    /// The call's state for the page, with what a lookup has found.
    pub(super) fn state(&mut self, id: &CallId, found: Option<Finding>, now: SystemTime) -> Value {
        let (outcome, reason) = match found {
            Some(Finding::Final(outcome)) => (Some(outcome), None),
            Some(Finding::Failed { reason, .. } | Finding::Unknown(reason)) => (None, Some(reason)),
            None => (None, None),
        };
        let Some(call) = self.get_mut(id) else {
            return json!({ "outcome": outcome, "reason": reason });
        };
        outcome.into_iter().for_each(|it| call.settle(it));
        json!({
            "input": call.asked.input,
            "outcome": call.outcome,
            "reason": call.reason.as_ref().or(reason.as_ref()),
            "is_running": call.running > 0,
            "is_repeatable": !call.is_expired(now),
        })
    }

    /// The call, unless this process has never known it or has dropped it.
    pub(super) fn get(&self, id: &CallId) -> Option<&Call> {
        self.0.iter().find(|it| it.key == id.key)
    }

    fn get_mut(&mut self, id: &CallId) -> Option<&mut Call> {
        self.0.iter_mut().find(|it| it.key == id.key)
    }
}

impl Call {
    /// Whether only the ledger can tell more about it.
    pub(super) fn needs_lookup(&self) -> bool {
        self.outcome.is_none() && self.running == 0
    }

    fn is_expired(&self, now: SystemTime) -> bool {
        self.outcome.is_none() && now > self.created + REPEATABLE
    }

    /// The first outcome stays, since only that one can have come with a receipt.
    fn settle(&mut self, outcome: Value) {
        self.outcome.get_or_insert(outcome);
    }
}

/// An input without its white space and the order of its fields, in which a retyped one may differ. The text of each field
/// tells numbers apart that parsing would round to the same one.
fn fields(input: &str) -> (Option<Value>, Vec<(String, &str)>) {
    let mut fields = Vec::new();
    if let Ok(json) = serde_json::from_str::<&RawValue>(input) {
        json_fields::visit(json, Lists::Split, &mut |path, it| {
            fields.push((path.to_owned(), it.get()))
        });
    }
    fields.sort();
    (serde_json::from_str(input).ok(), fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: SystemTime = SystemTime::UNIX_EPOCH;

    fn press(
        calls: &mut Calls,
        input: &str,
        open: &[&CallId],
        now: SystemTime,
    ) -> Result<CallId, &'static str> {
        let id = |key| CallId { name: "bank".to_owned(), key };
        let open = Vec::from_iter(open.iter().map(|it| id(it.key.clone())));
        let asked = Invocation { name: "bank".to_owned(), input: input.to_owned(), wrap: None };
        calls.key_for(asked, &open, now).map(id)
    }

    fn attempt(calls: &mut Calls, id: &CallId, finding: Finding) -> Value {
        calls.begin(id, NOW).unwrap();
        calls.end(id, finding);
        calls.state(id, None, NOW)["outcome"].take()
    }

    fn failed() -> Finding {
        Finding::Failed { outcome: "failed".into(), reason: String::new() }
    }

    #[test]
    fn an_input_keeps_its_key_until_the_page_has_shown_its_outcome() {
        let mut calls = Calls::default();
        let first = press(&mut calls, r#"{"a":1,"b":"x y"}"#, &[], NOW).unwrap();
        let retyped = r#"{ "b": "x y", "a": 1 }"#;
        assert_eq!(press(&mut calls, retyped, &[], NOW).unwrap().key, first.key);
        assert_ne!(press(&mut calls, r#"{"a":1,"b":"xy"}"#, &[], NOW).unwrap().key, first.key);
        attempt(&mut calls, &first, Finding::Final("paid".into()));
        assert_eq!(press(&mut calls, retyped, &[&first], NOW).unwrap().key, first.key);
        assert!(calls.begin(&first, NOW).is_none());
        assert_ne!(press(&mut calls, retyped, &[], NOW).unwrap().key, first.key);
    }

    #[test]
    fn a_failed_attempt_is_the_outcome_only_if_no_other_one_may_run() {
        let mut calls = Calls::default();
        let [alone, doubted, overlapped] =
            ["1", "2", "3"].map(|it| press(&mut calls, it, &[], NOW).unwrap());
        assert_eq!(attempt(&mut calls, &alone, failed()), "failed");
        attempt(&mut calls, &doubted, Finding::Unknown(String::new()));
        calls.begin(&overlapped, NOW).unwrap();
        for id in [doubted, overlapped] {
            assert_eq!(attempt(&mut calls, &id, failed()), Value::Null);
            assert_eq!(attempt(&mut calls, &id, Finding::Final("paid".into())), "paid");
        }
    }

    #[test]
    fn a_call_is_not_sent_again_once_the_ledger_may_have_forgotten_its_key() {
        let (mut calls, later) = (Calls::default(), NOW + Duration::from_millis(IDEMPOTENCY_MS));
        let old = press(&mut calls, "1", &[], NOW).unwrap();
        assert!(calls.begin(&old, later).is_none());
        assert!(press(&mut calls, "1", &[&old], later).is_err());
        assert_ne!(press(&mut calls, "1", &[], later).unwrap().key, old.key);
    }

    #[test]
    fn only_a_call_with_an_outcome_makes_way_for_a_new_one() {
        let mut calls = Calls::default();
        let open = Vec::from_iter(
            (0..CALLS_MAX).map(|it| press(&mut calls, &it.to_string(), &[], NOW).unwrap()),
        );
        assert!(press(&mut calls, "true", &[], NOW).is_err());
        attempt(&mut calls, &open[1], failed());
        assert!(press(&mut calls, "true", &[], NOW).is_ok());
        assert!(calls.get(&open[0]).is_some() && calls.get(&open[1]).is_none());
    }
}
