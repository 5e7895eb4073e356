//! `members.json`: the replicas of a cluster after its changes, for a node or client that has only the genesis.
//!
//! | field      | content                                                                          |
//! |------------|----------------------------------------------------------------------------------|
//! | `format`   | 1                                                                                |
//! | `cluster`  | the cluster id                                                                   |
//! | `links`    | every change of the voters since the genesis, the oldest first, as in a receipt  |
//! | `learners` | the replicas that follow the log without a vote                                  |
//!
//! With PBFT the links prove themselves from the genesis, so the file may come from anybody. With Raft they are unsigned.
//! Nothing proves the learners: they only tell a replica whom to connect to until its own ledger does.
//!
//! A client notes the digest of the file that it has verified in `members.verified`, and checks no signature of that content again.

use crate::error::ConfigError;
use crate::files::replace_file;
use crate::parse::document;
use conclave_crypto::Digest;
use conclave_crypto::digest::digest;
use conclave_protocol::epoch_chain::{ChainError, EpochChain, EpochLink};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::roster::Learner;
use conclave_protocol::types::{Epoch, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;

/// The name of the file in a node's or a client's home.
pub const FILE_NAME: &str = "members.json";

const VERIFIED_NAME: &str = "members.verified";

const FORMAT: u32 = 1;

/// The content of a members file. The default stands for the members of the genesis.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersFile {
    /// Every change of the voters since the genesis, the oldest first.
    pub links: Vec<EpochLink>,
    /// The learners and observers, in id order.
    pub learners: Vec<Learner>,
}

#[derive(Serialize, Deserialize)]
struct MembersText {
    format: u32,
    cluster: Digest,
    links: Vec<EpochLink>,
    learners: Vec<Learner>,
}

type Extend = fn(&mut EpochChain, EpochLink) -> Result<bool, ChainError>;

fn follow(
    genesis: &Genesis,
    links: Vec<EpochLink>,
    extend: Extend,
) -> Result<EpochChain, ChainError> {
    let mut chain = EpochChain::new(genesis)?;
    for link in links {
        extend(&mut chain, link)?;
    }
    Ok(chain)
}

impl MembersFile {
    /// The changes that a chain has proven, with these learners.
    #[must_use]
    pub fn of_chain(chain: &EpochChain, learners: Vec<Learner>) -> Self {
        Self { links: chain.links_before(Epoch(u64::MAX)).to_vec(), learners }
    }

    /// Reads and verifies the file of a home, or gives the default if the home has none.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    pub fn of_home(home: impl AsRef<Path>, genesis: &Genesis) -> Result<Self, ConfigError> {
        let path = home.as_ref().join(FILE_NAME);
        if path.exists() { Self::load(path, genesis) } else { Ok(Self::default()) }
    }

    /// Reads a members file and verifies it against the genesis.
    ///
    /// # Errors
    /// When it cannot be read, is not a members file of this cluster, or has a change that is not proven.
    pub fn load(path: impl AsRef<Path>, genesis: &Genesis) -> Result<Self, ConfigError> {
        let path = path.as_ref();
        let text = document::read(path)?;
        Self::parse(path, &text, genesis, EpochChain::extend).map(|(file, _)| file)
    }

    /// Reads the file of a client's home, if it has one, with the chain that it proves. Only the first call for one content checks
    /// its signatures, provided that the home can be written.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    pub fn of_client(
        home: &Path,
        genesis: &Genesis,
    ) -> Result<Option<(Self, EpochChain)>, ConfigError> {
        let (path, note) = (home.join(FILE_NAME), home.join(VERIFIED_NAME));
        if !path.exists() {
            return Ok(None);
        }
        let text = document::read(&path)?;
        let content = format!("{}\n", digest("members-file", &[text.as_bytes()]));
        if crate::bounded::read_file(&note, content.len() as u64)
            .is_ok_and(|it| it == content.as_bytes())
        {
            return Self::parse(&path, &text, genesis, EpochChain::extend_unchecked).map(Some);
        }
        let verified = Self::parse(&path, &text, genesis, EpochChain::extend)?;
        // Without the note, the next start only takes longer.
        let _ = replace_file(&note, &content);
        Ok(Some(verified))
    }

    fn parse(
        path: &Path,
        text: &str,
        genesis: &Genesis,
        extend: Extend,
    ) -> Result<(Self, EpochChain), ConfigError> {
        let invalid = |problem: String| ConfigError::Invalid {
            path: path.to_path_buf(),
            line: None,
            message: format!("{problem}; a member makes one with `conclave members --save FILE`"),
        };
        let text: MembersText = serde_json::from_str(text)
            .map_err(|error| invalid(format!("this is not a members file ({error})")))?;
        if text.format != FORMAT {
            let format = text.format;
            return Err(invalid(format!(
                "this release cannot read a members file of format {format}"
            )));
        }
        if text.cluster != genesis.cluster() {
            return Err(invalid(format!(
                "these are the members of another cluster, {}",
                text.cluster
            )));
        }
        let chain = follow(genesis, text.links, extend).map_err(|error| {
            invalid(format!("these members do not follow from the genesis ({error})"))
        })?;
        // A chain skips a link that is out of order without checking it, so only the links that it kept are proven.
        Ok((Self::of_chain(&chain, text.learners), chain))
    }

    /// Follows the links from the genesis.
    ///
    /// # Errors
    /// When a link does not follow from those before it. That cannot happen after [`load`](Self::load).
    pub fn chain(&self, genesis: &Genesis) -> Result<EpochChain, ChainError> {
        follow(genesis, self.links.clone(), EpochChain::extend)
    }

    /// The newest voters, in id order.
    #[must_use]
    pub fn voters<'a>(&'a self, genesis: &'a Genesis) -> &'a [Member] {
        self.links.last().map_or(&genesis.membership.members, |link| &link.members)
    }

    /// The newest voters, and then the learners that are not among them.
    #[must_use]
    pub fn replicas(&self, genesis: &Genesis) -> Vec<Member> {
        let voters = self.voters(genesis);
        let learners = self.learners.iter().map(|learner| &learner.member);
        let learners = learners.filter(|it| voters.iter().all(|voter| voter.id != it.id));
        voters.iter().chain(learners).cloned().collect()
    }

    /// The ids of all replicas that the genesis or this file names, former ones included.
    #[must_use]
    pub(crate) fn known_ids(&self, genesis: &Genesis) -> BTreeSet<ReplicaId> {
        let voters = self.links.iter().flat_map(|link| &link.members);
        let learners = self.learners.iter().map(|learner| &learner.member);
        genesis.membership.members.iter().chain(voters).chain(learners).map(|it| it.id).collect()
    }

    /// Whether this file has every change of the voters that the other one has.
    #[must_use]
    pub fn extends(&self, other: &Self) -> bool {
        // Two certificates of one block may have different signers.
        let same = |(a, b): (&EpochLink, &EpochLink)| a.header == b.header;
        self.links.len() >= other.links.len() && self.links.iter().zip(&other.links).all(same)
    }

    /// Writes the file whole or not at all, even if another process writes it at the same time.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn save(&self, path: impl AsRef<Path>, cluster: Digest) -> Result<(), ConfigError> {
        replace_file(path.as_ref(), &self.to_text(cluster))
    }

    /// The text of the file.
    #[must_use]
    pub fn to_text(&self, cluster: Digest) -> String {
        let (links, learners) = (self.links.clone(), self.learners.clone());
        let text = serde_json::to_string(&MembersText { format: FORMAT, cluster, links, learners });
        text.expect("the fields have no maps, and so have a JSON form") + "\n"
    }

    /// Makes this the file of a home, unless the home knows of a change that this lacks. Returns whether the home has
    /// this content now. A damaged file is replaced.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn store(&self, home: impl AsRef<Path>, genesis: &Genesis) -> Result<bool, ConfigError> {
        match Self::of_home(&home, genesis) {
            Ok(known) if known == *self => Ok(true),
            Ok(known) if !self.extends(&known) => Ok(false),
            Ok(_) | Err(_) => {
                self.save(home.as_ref().join(FILE_NAME), genesis.cluster()).map(|()| true)
            }
        }
    }
}
