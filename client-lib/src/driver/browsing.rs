//! Carries queries for blocks, histories and evidence to single replicas. The caller chooses the replica, checks the
//! reply and keeps the time.

use conclave_crypto::PublicKey;
use conclave_crypto::versions::Capability;
use conclave_protocol::frames::browse_wire::{self, Frame};
use conclave_protocol::frames::past_wire;
use conclave_protocol::membership::Member;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

use super::Driver;
use crate::connection::Down;

/// A message from a [`Browser`](crate::browse::Browser) to the driver.
#[derive(Debug)]
pub(crate) enum Browse {
    /// Asks which replicas the driver connects to.
    Members(oneshot::Sender<Vec<Member>>),
    /// Sends a query to the replica with this id and key. The channel is closed if the connection ends before the reply.
    Ask(ReplicaId, PublicKey, AnyQuery, oneshot::Sender<Result<AnyReply, NotAsked>>),
}

/// A query of either family.
#[derive(Clone, Debug)]
pub(crate) enum AnyQuery {
    Browse(browse_wire::Query),
    Past(past_wire::Query),
}

/// A reply of either family. A faulty replica may choose the wrong one.
#[derive(Debug)]
pub(crate) enum AnyReply {
    Browse(browse_wire::Reply),
    Past(past_wire::Reply),
}

/// The reason why a query was not sent.
#[derive(Debug)]
pub(crate) enum NotAsked {
    /// The first attempt to connect has not ended yet.
    Connecting,
    /// There is no connection.
    Down(Down),
    /// The replica's release does not know the query.
    TooOld,
}

/// The queries in flight, by the replica's key and token. Each has a caller that waits, or is removed with the next query.
/// Replica ids are not safe to use here, because a quorum can give the id of the client's own replica to another key at any moment.
pub(super) type Queries = BTreeMap<(PublicKey, u64), oneshot::Sender<Result<AnyReply, NotAsked>>>;

impl Driver {
    pub(super) fn browse(&mut self, browse: Browse) {
        // A caller that gave up has dropped its end of the channel.
        match browse {
            Browse::Members(reply) => {
                let members = self.replicas.values().map(|replica| replica.member.clone());
                let _ = reply.send(members.collect());
            }
            Browse::Ask(id, key, query, reply) => match self.send_query(id, key, query) {
                Ok(token) => {
                    self.queries.retain(|_, caller| !caller.is_closed());
                    self.queries.insert((key, token), reply);
                }
                Err(why) => drop(reply.send(Err(why))),
            },
        }
    }

    fn send_query(
        &mut self,
        id: ReplicaId,
        key: PublicKey,
        query: AnyQuery,
    ) -> Result<u64, NotAsked> {
        let left =
            || NotAsked::Down(Down::Lost("its key is no longer that of a member".to_owned()));
        let replica = self.replicas.get(&id).filter(|it| it.member.key == key).ok_or_else(left)?;
        if !self.core.connected().any(|it| it == id) {
            return Err(replica.down.clone().map_or(NotAsked::Connecting, NotAsked::Down));
        }
        if matches!(query, AnyQuery::Past(past_wire::Query::Signed(_)))
            && !replica.version.supports(Capability::Extracts)
        {
            return Err(NotAsked::TooOld);
        }
        let token = self.take_token();
        let frame = match query {
            AnyQuery::Browse(body) => Frame { token, body }.encode(),
            AnyQuery::Past(body) => past_wire::encode(&Frame { token, body }),
        };
        self.queue(id, &frame, None);
        Ok(token)
    }

    pub(super) fn on_query_reply(&mut self, id: ReplicaId, token: u64, reply: AnyReply) {
        if let Some(replica) = self.replicas.get(&id)
            && let Some(caller) = self.queries.remove(&(replica.member.key, token))
        {
            let _ = caller.send(Ok(reply));
        }
    }
}
