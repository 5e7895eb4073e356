//! The rights of each key. A request is granted only if its sender is authorized, and refused for a lack of rights only if it is not.
//!
//! Roles and prefixes within the store and within applications are left to the models of those.

use super::Governance;
use super::clients::entry_of;
use conclave_application::Input;
use conclave_protocol::applications::{Advice, Answer, Failure, Inquiry, Request, RequestKind};
use conclave_protocol::governance::{Denial, Operation, Reply, extended};
use conclave_protocol::membership::{ClientEntry, Role};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::{Outcome, ReadOutcome, Refusal};
use conclave_protocol::tagged;
use conclave_protocol::types::ClientId;
use conclave_protocol::version::ClusterVersion;

/// The holder of a registered key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    Client,
    Replica,
    Owner,
}

impl Governance {
    pub(super) fn judge_rights(
        &self,
        request: &SignedRequest,
        outcome: &Outcome,
    ) -> Result<(), String> {
        let sender = request.key().client;
        let Some(holder) = self.holder(&sender) else {
            let is_refused = *outcome == Outcome::Refused(Refusal::NotRegistered);
            return super::require(
                is_refused,
                "a revoked or unknown key is taken for a registered one",
            );
        };
        let is_authorized = request
            .operations()
            .map_or(holder != Holder::Replica, |it| self.may_send((sender, holder), it));
        match (is_authorized, shows_rights(outcome)) {
            (false, Some(true)) => Err(format!("{holder:?} {sender:?} exceeds its rights")),
            (true, Some(false)) => Err(format!("{holder:?} {sender:?} is refused its rights")),
            _ => Ok(()),
        }
    }

    /// Judges the reply to a question that is never ordered.
    pub(super) fn judge_advice(
        &self,
        sender: ClientId,
        inquiry: &Inquiry,
        found: &ReadOutcome,
    ) -> Result<(), String> {
        let ReadOutcome::State(state) = found else { return Ok(()) };
        let holder = self.holder(&sender).ok_or("a revoked or unknown key gets advice")?;
        let is_authorized = match inquiry {
            Inquiry::Forms(_)
            | Inquiry::NativeForms(..)
            | Inquiry::Explain(..)
            | Inquiry::Recovery => true,
            Inquiry::Query { .. }
            | Inquiry::KeyedCall { .. }
            | Inquiry::DryRun { input: Input::Query, .. } => holder == Holder::Client,
            Inquiry::DryRun { input: Input::Call, application, .. } => {
                self.clients.get(&sender).is_some_and(|it| it.role != Role::Reader)
                    && self.clients.may_call(&sender, application)
            }
            _ => holder == Holder::Owner,
        };
        let is_granted = match Advice::decode(&state.answer) {
            Advice::DryRun(run) => run.reply != Err(Failure::Reader),
            // A replica may have nothing to say to these, whoever asks.
            Advice::None
                if matches!(
                    inquiry,
                    Inquiry::Forms(_)
                        | Inquiry::NativeForms(..)
                        | Inquiry::Explain(..)
                        | Inquiry::Rehearse(_)
                        | Inquiry::Rows { .. }
                ) =>
            {
                return Ok(());
            }
            Advice::None => Answer::decode(&state.answer).is_some(),
            _ => true,
        };
        let gets = if is_granted { "gets" } else { "is refused" };
        super::require(
            is_authorized == is_granted,
            &format!("{holder:?} {sender:?} {gets} advice on {inquiry:?}"),
        )
    }

    pub(super) fn holder(&self, key: &ClientId) -> Option<Holder> {
        if self.clients.get(key).is_some() {
            Some(Holder::Client)
        } else if self.replicas.with_key(key).is_some() {
            Some(Holder::Replica)
        } else {
            self.all_owners().any(|it| it == *key).then_some(Holder::Owner)
        }
    }

    pub(super) fn all_owners(&self) -> impl Iterator<Item = ClientId> {
        self.owners.all().map(|(_, key)| key).chain(self.clients.owners())
    }

    pub(super) fn has_vote(&self, key: ClientId) -> bool {
        self.owners.all().any(|(id, owner)| owner == key && self.replicas.is_voter(id))
    }

    pub(super) fn is_owner_in(&self, key: ClientId, organization: &str) -> bool {
        let mut owned = self
            .owners
            .all()
            .filter(|(_, owner)| *owner == key)
            .filter_map(|(id, _)| self.replicas.get(id));
        owned.any(|it| it.organization == organization)
            || self.clients.is_owned_by(organization, key)
    }

    fn may_send(&self, sender @ (key, holder): (ClientId, Holder), operations: &[u8]) -> bool {
        match tagged::split(operations).map(|(tag, _)| tag) {
            Some(tagged::GOVERNANCE) if self.has(ClusterVersion::GOVERNED) => {
                Operation::decode(operations).is_some_and(|it| self.may_govern(sender, &it))
            }
            tag if holder == Holder::Replica => tag == Some(tagged::LEASES),
            Some(tagged::EXTENDED_GOVERNANCE) if self.has(ClusterVersion::FOURTH) => {
                match extended::Operation::decode(operations) {
                    Some(extended::Operation::Propose(_)) => {
                        holder == Holder::Owner && self.has_vote(key)
                    }
                    Some(extended::Operation::AddLimitedClient(new)) => {
                        self.may_govern(sender, &new.unlimited())
                            && new.applications.iter().all(|it| self.clients.may_call(&key, it))
                    }
                    // The model of seals judges the other writes.
                    other => other.is_some(),
                }
            }
            _ => {
                let call = Request::decode(operations).filter(|it| it.kind == RequestKind::Call);
                let name = call.and_then(|it| it.application.split('#').next());
                holder == Holder::Client && name.is_none_or(|it| self.clients.may_call(&key, it))
            }
        }
    }

    fn may_govern(&self, (sender, holder): (ClientId, Holder), operation: &Operation) -> bool {
        let manages = |client: &ClientEntry| match self.clients.get(&sender) {
            Some(admin) => {
                (admin.role, &admin.organization) == (Role::Admin, &client.organization)
                    && client.role != Role::Admin
                    && (client.role == Role::Reader || client.prefix.starts_with(&admin.prefix))
            }
            None => {
                self.is_owner_in(sender, &client.organization)
                    && self.clients.fits_organization(client)
            }
        };
        let is_owner = holder == Holder::Owner;
        match operation {
            Operation::Notice(_) => holder == Holder::Replica,
            Operation::Propose { .. } | Operation::Approve(_) => is_owner && self.has_vote(sender),
            Operation::Withdraw(_) | Operation::Anchor(_) | Operation::Recover(_) => is_owner,
            Operation::ChangeReplica { replica, .. } | Operation::DecideOwner { replica, .. } => {
                is_owner && self.owners.of(*replica) == Some(sender)
            }
            Operation::AddClient { join, role, prefix } => {
                manages(&entry_of(&join.value, *role, prefix))
            }
            Operation::RemoveClient { key, with_added } => {
                self.clients.revoked_with(*key, *with_added).all(manages)
            }
            Operation::NameClient { key, .. } => self.clients.get(key).is_some_and(manages),
            Operation::Show
            | Operation::ShowEvidence(_)
            | Operation::ListClients { .. }
            | Operation::ListNames(_)
            | Operation::ListApplications
            | Operation::ListDeployRuns(_) => true,
        }
    }
}

/// Whether execution found the sender authorized; `None` if it refused the request for another reason.
fn shows_rights(outcome: &Outcome) -> Option<bool> {
    use Denial::{AdminNeedsOwner, NoVote, NotAuthorized, NotManagerOf, NotOwnerOf, Prefix};
    match outcome {
        Outcome::Opened { .. } => Some(true),
        Outcome::Refused(Refusal::NotRegistered | Refusal::Role { .. }) => Some(false),
        Outcome::Refused(_) | Outcome::Duplicate { .. } => None,
        Outcome::Executed(result) => match (Reply::decode(result), extended::Reply::decode(result))
        {
            (
                Some(Reply::Denied(
                    NotAuthorized | NoVote | NotOwnerOf(_) | NotManagerOf(_) | AdminNeedsOwner
                    | Prefix,
                )),
                _,
            ) => Some(false),
            (Some(Reply::Denied(_)), _) | (_, Some(extended::Reply::Denied(_))) => None,
            _ => Some(true),
        },
    }
}
