//! The newest members that this replica can prove, from its ledger, its home or a peer.

use conclave_config::home::members_file::MembersFile;
use conclave_config::home::owner_file;
use conclave_crypto::{Digest, PublicKey};
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::storage::Storage;
use conclave_protocol::epoch_chain::{ChainError, EpochChain, EpochLink};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::roster::{Learner, Roster};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// The most ends of epochs that are read from the ledger at once.
const ENDS_PER_READ: usize = 64;

/// The proven changes of members, and the learners.
///
/// Invariant: `file` has exactly the links of `chain`.
pub(crate) struct KnownMembers {
    genesis: Arc<Genesis>,
    chain: EpochChain,
    file: MembersFile,
}

impl KnownMembers {
    pub(crate) fn new(genesis: Arc<Genesis>, file: MembersFile) -> Result<Self, ChainError> {
        Ok(Self { chain: file.chain(&genesis)?, genesis, file })
    }

    pub(super) fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    pub(super) fn cluster(&self) -> Digest {
        self.chain.cluster()
    }

    pub(super) fn file(&self) -> &MembersFile {
        &self.file
    }

    /// The newest voters and learners.
    pub(crate) fn replicas(&self) -> Vec<Member> {
        self.file.replicas(&self.genesis)
    }

    /// The newest entry of a replica.
    pub(super) fn entry(&self, id: ReplicaId) -> Option<&Member> {
        let learners = self.file.learners.iter().map(|learner| &learner.member);
        self.file.voters(&self.genesis).iter().chain(learners).find(|member| member.id == id)
    }

    /// Every entry that a voter ever had, the oldest first.
    pub(crate) fn history(&self) -> impl Iterator<Item = &Member> {
        let later = self.file.links.iter().flat_map(|link| &link.members);
        self.genesis.membership.members.iter().chain(later)
    }

    /// The keys that rotations have replaced.
    pub(crate) fn retired_keys(&self) -> BTreeSet<PublicKey> {
        let is_retired = |old: &&Member| self.entry(old.id).is_some_and(|new| new.key != old.key);
        self.history().filter(is_retired).map(|member| member.key).collect()
    }

    /// Takes the ends of epochs that the ledger has stored, and its learners if its voters are the newest.
    pub(crate) fn follow_ledger<S: Storage>(
        &mut self,
        ledger: &LedgerHandle<S>,
        roster: &Roster,
    ) -> Result<(), StorageError> {
        // Each round proves a later epoch, or is the last.
        loop {
            let from = self.chain.newest();
            let ends = ledger.epoch_ends(from.0, ENDS_PER_READ)?;
            self.extend(ends.iter().map(EpochLink::from));
            if self.chain.newest() == from {
                break;
            }
        }
        let is_current = roster.configuration.members_digest == self.chain.members().digest();
        if is_current && roster.configuration.is_governed() && self.file.learners != roster.learners
        {
            self.file.learners.clone_from(&roster.learners);
        }
        Ok(())
    }

    /// Takes the home's file if it has later changes, as when the operator has loaded a newer one.
    pub(super) fn take_file(&mut self, file: MembersFile) {
        if self.extend(file.links) {
            self.file.learners = file.learners;
        }
    }

    /// Takes the later changes that a peer's file proves. Its learners count only where replicas do not lie.
    pub(super) fn take_fetched(&mut self, bytes: &[u8]) {
        let Ok((links, learners)) =
            wire::decode::<(Vec<EpochLink>, Vec<Learner>)>(bytes, bytes.len())
        else {
            return;
        };
        if self.extend(links) {
            tracing::info!(epoch = self.chain.newest().0, "a peer proved newer members");
            if !self.genesis.faults().replicas_may_lie() {
                self.file.learners = learners;
            }
        }
    }

    /// The file as peers get it.
    pub(super) fn encode(&self) -> Vec<u8> {
        wire::encode(&(&self.file.links, &self.file.learners))
    }

    /// Writes the file into the home. The replica goes on without it, because its ledger has the same changes.
    ///
    /// The owner's home gets it too while it lies within this one: an owner votes so rarely that all replicas which it
    /// knew may have left by then.
    pub(super) fn store(&self, home: &Path) {
        let owner = Some(home.join(owner_file::HOME_NAME)).filter(|owner| owner.is_dir());
        for home in [home].into_iter().chain(owner.as_deref()) {
            if let Err(error) = self.file.store(home, &self.genesis) {
                tracing::warn!(%error, "could not update the members file");
            }
        }
    }

    /// Follows links up to the first that proves nothing. Returns whether the members changed.
    fn extend(&mut self, links: impl IntoIterator<Item = EpochLink>) -> bool {
        let proven = links.into_iter().map_while(|link| self.chain.extend(link).ok());
        let changed = proven.filter(|changed| *changed).count() > 0;
        if changed {
            self.file = MembersFile::of_chain(&self.chain, std::mem::take(&mut self.file.learners));
        }
        changed
    }
}
