//! The owners of replicas.

use super::governed::{Update, check_plain_join};
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use conclave_protocol::governance::{Denial, Notice, OWNER_NOTICE_WAIT_MS, Reply, WaitingOwner};
use conclave_protocol::join::Join;
use conclave_protocol::types::{ClientId, ReplicaId};

impl Update<'_> {
    pub(super) fn notice(&mut self, replica: ReplicaId, notice: Notice) -> Result<Reply, Denial> {
        match notice {
            Notice::Owner { number, owner } => self.name_owner(replica, number, &owner),
            Notice::Ready => self.ready(replica),
        }
    }

    fn name_owner(
        &mut self,
        replica: ReplicaId,
        number: u64,
        join: &Signed<Join>,
    ) -> Result<Reply, Denial> {
        if number <= self.state.ownerships.get(&replica).map_or(0, |it| it.last_notice) {
            return Err(Denial::NoChange);
        }
        let checked =
            self.check_owner_join(join).and_then(|()| self.check_owner(replica, &join.value));
        let (owner, due) = (join.value.key, self.now.plus(OWNER_NOTICE_WAIT_MS));
        let ownership = self.state.ownerships.entry(replica).or_default();
        // The number of a denied notice counts too, or its replica would send it for ever.
        ownership.last_notice = number;
        checked?;
        if ownership.owner.is_none_or(|present| present == owner)
            || mistake!("owner-notice-at-once")
        {
            self.set_owner(replica, owner);
        } else {
            reached!("a notice of another owner waits");
            ownership.waiting = Some(WaitingOwner { owner, due });
        }
        Ok(Reply::Done)
    }

    pub(super) fn decide_owner(
        &mut self,
        sender: ClientId,
        replica: ReplicaId,
        owner: ClientId,
        confirm: bool,
    ) -> Result<Reply, Denial> {
        self.check_owns(sender, replica)?;
        let ownership = self.state.ownerships.entry(replica).or_default();
        ownership.waiting.take_if(|it| it.owner == owner).ok_or(Denial::NoNotice(replica))?;
        if confirm {
            self.set_owner(replica, owner);
        }
        Ok(Reply::Done)
    }

    pub(super) fn accept_due_owners(&mut self) {
        let waiting =
            self.state.ownerships.iter().filter_map(|(id, it)| Some((*id, it.waiting.clone()?)));
        let due: Vec<_> = waiting.filter(|(_, waiting)| waiting.due <= self.now).collect();
        due.into_iter().for_each(|(replica, waiting)| self.set_owner(replica, waiting.owner));
    }

    /// Checks that this key may become the owner of this replica.
    pub(super) fn check_owner(&self, replica: ReplicaId, owner: &Join) -> Result<(), Denial> {
        check_plain_join(owner, &self.replica(replica)?.organization)?;
        self.check_owner_key(&owner.key)
    }

    pub(super) fn check_owns(&self, sender: ClientId, replica: ReplicaId) -> Result<(), Denial> {
        self.replica(replica)?;
        let owns = self.state.owner_of(replica) == Some(sender)
            || (mistake!("owner-of-another-replica") && self.state.owners().contains(&sender));
        if owns { Ok(()) } else { Err(Denial::NotOwnerOf(replica)) }
    }

    pub(super) fn set_owner(&mut self, replica: ReplicaId, owner: ClientId) {
        let ownership = self.state.ownerships.entry(replica).or_default();
        ownership.owner = Some(owner);
        ownership.waiting = None;
        ownership.accepted_notice = ownership.last_notice;
    }
}
