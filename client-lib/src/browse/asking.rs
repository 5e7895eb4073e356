//! Asks one replica or all of them, and keeps track of those that gave no usable reply.

use super::{Author, BrowseError, Browser, Mark, Suspect};
use crate::client::Client;
use crate::connection::Down;
use crate::driver::{AnyQuery, AnyReply, Browse, NotAsked};
use crate::error::ClientError;
use crate::text::printable_start;
use conclave_client_core::browser_core::NoReply;
use conclave_config::Attribution;
use conclave_protocol::frames::browse_wire::{ITEMS_MAX, Query, Reply, Unavailable};
use conclave_protocol::frames::past_wire::{self, NoSignature};
use conclave_protocol::membership::{ClientEntry, Member, Role};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::fits_client;
use conclave_protocol::rules::Rules;
use conclave_protocol::types::ClientId;
use conclave_protocol::wire;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The wait before a query is tried again while the first connection is being made.
const CONNECTING: Duration = Duration::from_millis(2);

/// A replica that is behind or busy is asked this many more times, after this wait each. A correct replica may execute
/// a block a moment after the f+1 that proved it.
const RETRIES: (u32, Duration) = (10, Duration::from_millis(20));

/// The wait before a replica is asked again for a checkpoint that is not stable yet, or for rows that are not indexed yet.
const POLL: Duration = Duration::from_millis(50);

/// The characters that are kept of an organization's name, which a faulty replica may choose freely.
const NAME_MAX: usize = 200;

/// The replies of all replicas to one query, as they arrive. Dropping it stops the wait.
pub(super) type Replies = JoinSet<(Member, Result<Reply, NoReply>)>;

impl Browser {
    /// Asks one replica. It has half of the client's timeout, so that there is time to ask another one.
    pub(super) async fn ask(&self, replica: &Member, query: &Query) -> Result<Reply, NoReply> {
        ask(self.client_of(replica), replica, query, self.client.timeout() / 2).await
    }

    /// Asks all replicas at once.
    pub(super) fn ask_all(&self, query: &Query) -> Replies {
        self.ask_each(self.core.replicas.clone(), query)
    }

    /// Asks these replicas at once.
    pub(super) fn ask_each(&self, replicas: Vec<Member>, query: &Query) -> Replies {
        let patience = self.client.timeout() / if awaits_checkpoint(query) { 1 } else { 2 };
        let mut replies = JoinSet::new();
        for replica in replicas {
            let (client, query) = (self.client_of(&replica).clone(), query.clone());
            replies.spawn(async move {
                let reply = ask(&client, &replica, &query, patience).await;
                (replica, reply)
            });
        }
        replies
    }

    /// The next usable reply; `None` when every replica has replied or failed.
    pub(super) async fn next(&mut self, replies: &mut Replies) -> Option<(Member, Reply)> {
        self.next_but(replies, 0).await
    }

    /// As [`Self::next`], without waiting for the `slowest` replicas.
    pub(super) async fn next_but(
        &mut self,
        replies: &mut Replies,
        slowest: usize,
    ) -> Option<(Member, Reply)> {
        while replies.len() > slowest
            && let Some(Ok((replica, reply))) = replies.join_next().await
        {
            match reply {
                Ok(reply) => {
                    self.core.failures.remove(&replica.id);
                    return Some((replica, reply));
                }
                Err(why) => self.pass_over(&replica, why),
            }
        }
        None
    }

    /// Asks all voters, and returns the reply on which they agree, or else the unconfirmed reply of one.
    pub(super) async fn agreed(&mut self, query: &Query) -> Option<(Reply, Mark)> {
        let (mut replies, mut heard) = (self.ask_each(self.voters(), query), Vec::new());
        while let Some(reply) = self.next(&mut replies).await {
            heard.push(reply);
            if let Some(agreed) = self.core.agreed(&heard, false) {
                return Some(agreed);
            }
        }
        self.core.agreed(&heard, true)
    }

    /// Asks a replica last from now on, and names it as a suspect if it lied.
    pub(super) fn pass_over(&mut self, replica: &Member, why: NoReply) {
        if let NoReply::Wrong(fault) = &why
            && self.suspects.iter().all(|suspect| suspect.member.id != replica.id)
        {
            let name = Attribution::of(replica, self.client.genesis()).to_string();
            self.suspects.push(Suspect { member: replica.clone(), fault: fault.clone(), name });
        }
        self.core.pass_over(replica, why);
    }

    /// The error after no replica gave a usable reply. `what` is the object of "cannot fetch".
    pub(super) fn unavailable(&self, what: &str) -> BrowseError {
        self.failure(format!("cannot fetch {what}: {}", self.core.reasons()))
    }

    /// The error with this text, whose kind says whether asking again may help.
    pub(super) fn failure(&self, text: String) -> BrowseError {
        if self.core.is_hopeless() {
            BrowseError::NotFound(text)
        } else {
            BrowseError::Unavailable(text)
        }
    }

    /// The error after no replica replied at all.
    pub(super) fn unreachable(&self) -> BrowseError {
        let failures = self.core.failures.values();
        let rejections = failures.filter_map(|why| {
            let NoReply::Down(rejection) = why else { return None };
            rejection.clone()
        });
        // A known replica's refusal says more than an unknown key, which may only have been rotated.
        let rejection = rejections.min_by_key(|(_, foreign)| *foreign).map(|(reason, foreign)| {
            ClientError::Rejected { reason, foreign, unknown: false }.into()
        });
        let none = if self.client.observes() {
            "cannot reach the observer"
        } else {
            "cannot reach any replica; `conclave doctor` says why"
        };
        rejection.unwrap_or_else(|| BrowseError::Unavailable(none.to_owned()))
    }

    /// Asks for the organizations of the clients that the genesis does not list.
    pub(super) async fn learn_clients(&mut self, clients: impl IntoIterator<Item = ClientId>) {
        let unknown = clients.into_iter().filter(|it| !self.organizations.contains_key(it));
        let unknown = Vec::from_iter(unknown.collect::<BTreeSet<_>>());
        for clients in unknown.chunks(ITEMS_MAX) {
            let query = Query::Organizations(clients.to_vec());
            if let Some((Reply::Organizations(names), mark)) = self.agreed(&query).await {
                let marked = |name: String| (printable_start(&name, NAME_MAX), mark);
                let names = names.into_iter().map(|name| name.map(marked));
                self.organizations.extend(clients.iter().copied().zip(names));
            }
        }
    }

    pub(super) fn author(&self, client: ClientId, as_client: bool) -> Author {
        let organization = self.organizations.get(&client).cloned().flatten().filter(|_| as_client);
        let replica = self.core.replicas.iter().find(|it| it.key == client).map(|it| it.id);
        Author { organization, replica, ..Author::of(client) }
    }

    /// Whether the sender can have sent this request as a client. A revoked client's key may have become the owner of another
    /// organization, while the genesis and the replicas still list it under its former organization.
    pub(super) fn sent_as_client(&self, request: &SignedRequest, result: &[u8]) -> bool {
        let key = request.key().client;
        let is_governance = request.operations().is_some_and(|it| Rules::NEWEST.governs(it));
        if !is_governance && !Outcome::is_refusal(result) {
            return true;
        }
        let listed = self.client.genesis().clients.iter().find(|entry| entry.key == key).cloned();
        // The replicas do not report roles, so assume that a client outside the genesis was an admin.
        let entry = listed.or_else(|| {
            let (organization, _) = self.organizations.get(&key)?.clone()?;
            Some(ClientEntry { key, organization, role: Role::Admin, prefix: Vec::new() })
        });
        let outcome = wire::decode(result, wire::FRAME_BYTES_MAX).ok();
        entry
            .zip(outcome)
            .is_some_and(|(entry, outcome)| fits_client(&request.request().body, &outcome, &entry))
    }
}

/// The replicas to which a client connects.
pub(super) async fn members(client: &Client) -> Result<Vec<Member>, ClientError> {
    let (reply, members) = oneshot::channel();
    client.browse(Browse::Members(reply)).await?;
    members.await.map_err(|_| ClientError::Stopped)
}

async fn ask(
    client: &Client,
    replica: &Member,
    query: &Query,
    patience: Duration,
) -> Result<Reply, NoReply> {
    let read = |reply| match reply {
        AnyReply::Browse(Reply::Unavailable(why)) => Err(NoReply::Unavailable(why)),
        AnyReply::Browse(reply) => Ok(reply),
        AnyReply::Past(_) => Err(NoReply::unfitting()),
    };
    let is_awaited = |why: &NoReply| {
        matches!(why, NoReply::Unavailable(Unavailable::Uncertified)) && awaits_checkpoint(query)
    };
    persist((client, replica), AnyQuery::Browse(query.clone()), patience, read, is_awaited).await
}

/// Asks one replica about the past. Each query lets its index work for a moment, so it is asked again until that is far enough.
pub(super) async fn ask_past(
    client: &Client,
    replica: &Member,
    query: past_wire::Query,
) -> Result<past_wire::Reply, NoReply> {
    let read = |reply| match reply {
        AnyReply::Past(past_wire::Reply::Unavailable(why)) => Err(NoReply::Unavailable(why)),
        AnyReply::Past(past_wire::Reply::Indexing { through, is_paused }) => {
            Err(NoReply::Indexing(through, is_paused))
        }
        AnyReply::Past(past_wire::Reply::Unsigned(why)) => Err(NoReply::Unsigned(why)),
        AnyReply::Past(reply) => Ok(reply),
        AnyReply::Browse(_) => Err(NoReply::unfitting()),
    };
    let is_awaited = |why: &NoReply| matches!(why, NoReply::Indexing(_, false));
    persist((client, replica), AnyQuery::Past(query), client.timeout(), read, is_awaited).await
}

/// Asks until a reply can be `read`, or its lack is neither awaited nor brief.
async fn persist<T>(
    (client, replica): (&Client, &Member),
    query: AnyQuery,
    patience: Duration,
    read: impl Fn(AnyReply) -> Result<T, NoReply>,
    is_awaited: impl Fn(&NoReply) -> bool,
) -> Result<T, NoReply> {
    let lost = || NoReply::Down(None);
    let mut at_timeout = NoReply::Silent;
    let attempts = async {
        let mut retries = 0;
        loop {
            let (reply, received) = oneshot::channel();
            let command = Browse::Ask(replica.id, replica.key, query.clone(), reply);
            client.browse(command).await.map_err(|_| lost())?;
            match received.await.map_err(|_| lost())?.map(&read) {
                Ok(Err(
                    NoReply::Unavailable(Unavailable::Behind(_) | Unavailable::Busy)
                    | NoReply::Unsigned(NoSignature::OtherVoters),
                )) if retries < RETRIES.0 => {
                    retries += 1;
                    sleep(RETRIES.1).await;
                }
                Ok(Err(why)) if is_awaited(&why) => {
                    at_timeout = why;
                    sleep(POLL).await;
                }
                Ok(reply) => return reply,
                Err(NotAsked::Connecting) => sleep(CONNECTING).await,
                Err(NotAsked::Down(Down::Rejected { reason, cause })) => {
                    return Err(NoReply::Down(Some((reason, cause.is_foreign()))));
                }
                Err(NotAsked::TooOld) => return Err(NoReply::TooOld),
                Err(NotAsked::Down(_)) => return Err(lost()),
            }
        }
    };
    timeout(patience, attempts).await.unwrap_or(Err(at_timeout))
}

fn awaits_checkpoint(query: &Query) -> bool {
    matches!(query, Query::Prove { least, .. } if least.0 > 0)
}
