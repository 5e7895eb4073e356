//! The properties of revisions, watches and leases, in runs whose clients use them.
//!
//! The [`Reference`] executes each block in a model of its own. Every result in a block, every page and every event has
//! to equal the model's. Unlike the other checks it knows the time, and clients ask it what they still have to wait for.

mod calls;
mod governance;
mod leases;
mod model;
mod reads;
mod rights;
mod timers;
mod watches;

pub use reads::DecidedRevision;
pub use watches::Watcher;

use self::calls::Caller;
use self::model::Model;
use self::rights::Rights;
use super::key_roles::ClientEntries;
use super::{Fact, Roles};
use crate::structure::decode;
use conclave_crypto::digest::Digest;
use conclave_protocol::governance::Motion;
use conclave_protocol::key_changes::changes;
use conclave_protocol::kv::call::{
    Call, CallError, KeyRange, LeaseResponse, Reply, Response, Revision,
};
use conclave_protocol::kv::{
    Answer, Compare, Operation, OperationResult, Relation, Target, Transaction,
};
use conclave_protocol::message::{Batch, BatchChange, BlockHeader, BlockResult, SignedRequest};
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::receipt::Facts;
use conclave_protocol::types::{Epoch, RequestPosition, Sequence};
use conclave_protocol::{tagged, wire};
use std::collections::{BTreeMap, BTreeSet};

/// Every call and every vote has the result that the model gives it.
pub const RESULTS: &str = "results equal the model's";

/// A barrier or a page shows a revision of the model, which is no older than the read.
pub const PAGES: &str = "pages are linearizable";

/// A watcher gets the model's events, in order and in whole revisions.
pub const EVENTS: &str = "watchers get every event";

/// A read or a watch is told that its revision is compacted only if it is gone, and where to go on.
pub const COMPACTED: &str = "only lost revisions are compacted";

/// No correct replica votes to end a lease before its holder's time to live has passed.
pub(crate) const LEASES_LAST: &str = "leases last";

/// A replica has a timer for each lease, which runs from its last renewal.
pub(crate) const LEASE_TIMERS: &str = "the timers of leases run";

/// Once the faults have ended, reads end, watchers catch up and abandoned leases end.
pub(crate) const GOES_ON: &str = "coordination goes on";

/// A fence admits a token if, and only if, its key was the oldest of the lock and the key's creator has signed it. Before
/// cluster version 3 a bare receipt is enough.
pub const TOKENS: &str = "only holders have tokens";

/// A property that is broken, and a description of how.
pub type Broken = (&'static str, String);

/// The model, and the circumstances of a run that its checks depend on.
pub struct Reference {
    model: Model,
    /// The last block that the model has executed.
    height: Sequence,
    /// When each request of a correct client was first sent, microseconds.
    sent: BTreeMap<Digest, u64>,
    /// The view in which each replica last voted, and since when; microseconds.
    views: BTreeMap<u16, ((Epoch, u64), u64)>,
    /// The digest of the voters whose votes the model holds.
    voters: Option<Digest>,
    /// Whether links and disks work, and nobody disturbs agreement.
    is_calm: bool,
    /// Whether a correct replica may lack changes above the compaction.
    has_gaps: bool,
    timers: timers::Timers,
    /// The motions that were proposed and have not passed.
    proposals: BTreeMap<Digest, Motion>,
    /// The digests of the proposed modules that have events.
    emitting: BTreeSet<Digest>,
    clients: ClientEntries,
    /// The first block that ended at each revision.
    heights: BTreeMap<Revision, Sequence>,
}

impl Reference {
    /// The reference before the first block.
    #[must_use]
    pub fn new(is_calm: bool, prunes: bool) -> Self {
        Self {
            model: Model::default(),
            height: Sequence(0),
            sent: BTreeMap::new(),
            views: BTreeMap::new(),
            voters: None,
            is_calm,
            has_gaps: prunes,
            timers: timers::Timers::default(),
            proposals: BTreeMap::new(),
            emitting: BTreeSet::new(),
            clients: ClientEntries::default(),
            heights: BTreeMap::new(),
        }
    }

    /// The last block that the model has executed.
    #[must_use]
    pub fn height(&self) -> Sequence {
        self.height
    }

    /// Takes in a fact; `now` is in microseconds.
    ///
    /// # Errors
    /// If it breaks a property.
    pub fn see(&mut self, fact: &Fact<'_>, roles: &Roles, now: u64) -> Result<(), Broken> {
        self.timers.see(fact, now);
        match *fact {
            Fact::Asked { request, .. } => {
                self.sent.entry(request.digest()).or_insert(now);
            }
            Fact::Installed { .. } => self.has_gaps = true,
            Fact::ServedPages { replica, asked, reply } if roles.is_sound(replica) => {
                self.judge_served(asked, reply)
                    .map_err(|(name, what)| (name, format!("r{replica}: {what}")))?;
            }
            Fact::LeaseTimer { replica, lease, height, remaining_ms }
                if height == self.height && roles.is_sound(replica) =>
            {
                self.timers.judge((replica, lease), remaining_ms, &self.model, now)?;
            }
            Fact::Executed { replica, executed } if roles.is_sound(replica) => {
                self.execute((&executed.header, &executed.batch, &executed.results), roles, now)?;
            }
            Fact::Stepped { replica, status, .. } if status.normal => {
                let view = (status.epoch, status.view);
                if self.views.get(&replica).is_none_or(|(known, _)| *known != view) {
                    self.views.insert(replica, (view, now));
                }
            }
            Fact::Verified { facts: Facts::Value(facts), .. } => self.judge_value(facts)?,
            Fact::Sent { replica, message } => self.judge_proposal(replica, message, roles, now)?,
            _ => {}
        }
        Ok(())
    }

    /// Executes a block of a sound replica, if it is the next one.
    fn execute(
        &mut self,
        (header, batch, results): (&BlockHeader, &Batch, &[BlockResult]),
        roles: &Roles,
        now: u64,
    ) -> Result<(), Broken> {
        let height = header.height;
        if height <= self.height {
            return Ok(());
        }
        assert_eq!(height, self.height.next(), "the model misses a block");
        self.height = height;
        self.follow_voters(header.epoch, roles);
        for (index, (request, stored)) in (0..).zip(batch.requests.iter().zip(results)) {
            let outcome = wire::decode(&stored.outcome, wire::FRAME_BYTES_MAX);
            let (Some(operations), Ok(Outcome::Executed(result))) = (request.operations(), outcome)
            else {
                continue;
            };
            match tagged::split(operations) {
                None => self.transaction(request, &result, roles)?,
                Some(_) if !roles.epochs.is_governed(header.epoch) => {}
                Some((tagged::CALL, _)) => {
                    self.call(request, &result, RequestPosition { height, index }, roles)?;
                }
                Some((tagged::LEASES, _)) => self.vote(request, &result, header, roles, now)?,
                Some(_) => {
                    self.apply(operations, changes(request, &stored.outcome))?;
                    self.clients.follow(request, &result);
                    self.govern(request.digest(), operations, &result);
                    self.judge_prefixes()?;
                }
            }
        }
        let switches = matches!(batch.change, Some(BatchChange::Version(_)))
            && header.next_epoch > header.epoch;
        if switches && !roles.epochs.is_governed(header.epoch) {
            self.model.switch(height);
        }
        if self.model.revision > Revision(0) {
            self.heights.entry(self.model.revision).or_insert(height);
        }
        Ok(())
    }

    /// The rights of a request's sender; `None` if it never was a client.
    fn rights(&self, request: &SignedRequest, roles: &Roles) -> Option<Rights> {
        let client = self.clients.get(request.key().client, &roles.genesis)?;
        Some(Rights { client, limits: roles.epochs.limits().clone() })
    }

    /// Judges whether a transaction may run, its ranges and its test whether a key exists, and applies the branch that it took.
    /// The check of linearizability judges the rest.
    fn transaction(
        &mut self,
        request: &SignedRequest,
        result: &[u8],
        roles: &Roles,
    ) -> Result<(), Broken> {
        let transaction = request.operations().and_then(decode::<Transaction>);
        let (Some(transaction), Some(rights), Ok(answer)) =
            (transaction, self.rights(request, roles), Answer::decode(result))
        else {
            return Ok(());
        };
        let (succeeded, results) =
            match (self.model.permits_transaction(&transaction, &rights), answer) {
                (true, Answer::Done { succeeded, results }) => (succeeded, results),
                (false, Answer::Refused(_)) | (_, Answer::Refused(Refusal::TooLarge { .. })) => {
                    return Ok(());
                }
                (_, answer) => {
                    return Err((
                        RESULTS,
                        format!("block {} gives {transaction:?} {answer:?}", self.height),
                    ));
                }
            };
        let mut draft = self.model.draft(self.height);
        if let Some(Compare { key, relation: Relation::Greater, target: Target::CreateRevision(0) }) =
            transaction.compares.first()
            && succeeded != draft.get(key).is_some()
        {
            return Err((RESULTS, format!("a compare in block {} differs", self.height)));
        }
        let branch = if succeeded { transaction.then } else { transaction.otherwise };
        for step in branch.into_iter().zip(results) {
            match step {
                (Operation::Put { key, value }, _) => _ = draft.put(&key, value, None),
                (Operation::Delete { key }, _) => draft.delete(&key),
                (
                    Operation::Range { from, to, .. },
                    OperationResult::Range { entries, more: false },
                ) => {
                    let expected = draft.range(&KeyRange { from, to: to.map(|it| it.into_vec()) });
                    let found = entries.into_iter().map(|it| (it.key, it.value));
                    if !found.eq(expected.into_iter().map(|it| (it.key, it.value))) {
                        return Err((RESULTS, format!("a range in block {} differs", self.height)));
                    }
                }
                _ => {}
            }
        }
        let writes = draft.finish();
        self.model.commit(writes);
        Ok(())
    }

    fn call(
        &mut self,
        request: &SignedRequest,
        result: &[u8],
        position: RequestPosition,
        roles: &Roles,
    ) -> Result<(), Broken> {
        let call = request.operations().and_then(|operations| Call::decode(operations).ok());
        let (Some(rights), Some(call)) = (self.rights(request, roles), call) else { return Ok(()) };
        let height = position.height;
        let reply = Reply::decode(result)
            .map_err(|error| (RESULTS, format!("a result in block {height}: {error}")))?;
        let chosen = match &reply {
            // The model knows only the limits of what is written.
            Err(CallError::Refused(Refusal::TooLarge { .. })) => return Ok(()),
            Ok(Reply {
                response: Response::Lease(LeaseResponse::Granted { lease, .. }), ..
            }) => Some(*lease),
            _ => None,
        };
        let sent = self.sent.get(&request.digest()).copied().unwrap_or_default();
        let caller = Caller { rights: &rights, position, sent, chosen };
        let expected = self.model.call(&call, &caller);
        if reply.as_ref().ok() == expected.as_ref() {
            return Ok(());
        }
        Err((RESULTS, format!("block {height} gives {call:?} {reply:?} for {expected:?}")))
    }

    /// Whether a correct replica may lack changes above the compaction.
    fn may_lack_changes(&self, roles: &Roles) -> bool {
        self.has_gaps || !roles.forgetful.is_empty()
    }
}
