//! The replicas behind each result that a client accepts.
//!
//! A client that needs too few replies seldom gets a false result, since the right liar has to be the first to reply. So this
//! counts who has really sent each result, and notices the missing reply even if nobody lies.

use crate::check::Roles;
use crate::fabric::Fabric;
use crate::structure::decode;
use crate::to_client::ToClient;
use conclave_client_core::{direct_reader, page_reader, quorum_reader};
use conclave_crypto::{Digest, PublicKey};
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::frames::client_wire::NodeFrame;
use conclave_protocol::frames::page_wire::{PageReply, PageResult};
use conclave_protocol::frames::read_batch::{ReadResult, Results};
use conclave_protocol::frames::read_wire::ReadAnswer;
use conclave_protocol::kv::call::Revision;
use conclave_protocol::membership::Member;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::outcome::ReadOutcome;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;

/// The name of the property.
pub(crate) const NAME: &str = "enough replicas vouch for each result";

/// Something that a replica has told the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Word {
    /// This is the hash of a block's header.
    Block(Digest),
    /// A stale read has this result.
    StaleRead(Digest),
    /// A quorum read has this result.
    QuorumRead(Digest),
    /// A page has this content.
    Page(Digest),
    /// Any tip, for a barrier.
    Tip,
    /// This revision has a change.
    Change(Revision),
}

/// The words that one process has heard.
#[derive(Default)]
pub(super) struct Witnesses {
    /// The replicas that said each word, with the key that the client held for each at the time.
    said: BTreeMap<Word, BTreeSet<(u16, Option<PublicKey>)>>,
    /// The blocks for which f+1 replicas had vouched while the client knew all of them as voters.
    confirmed: BTreeSet<Word>,
    /// The tokens of the present reads.
    asked: BTreeSet<u64>,
    /// The keys of which one has to vouch for each result, if there are any.
    pub(super) own_keys: Vec<PublicKey>,
}

impl Word {
    /// The digest by which words name this result.
    pub(super) fn digest(result: Vec<u8>) -> Digest {
        ReadResult::Whole(result).digest()
    }
}

impl Witnesses {
    /// Forgets the earlier reads of the reader with these tokens.
    pub(super) fn begin_read(&mut self, tokens: &impl RangeBounds<u64>) {
        self.asked.retain(|token| !tokens.contains(token));
        self.said.retain(|word, _| match word {
            Word::StaleRead(_) => !tokens.contains(&direct_reader::TOKENS.start),
            Word::QuorumRead(_) => !tokens.contains(&quorum_reader::TOKENS.start),
            Word::Page(_) | Word::Tip => !tokens.contains(&page_reader::TOKENS.start),
            Word::Block(_) | Word::Change(_) => true,
        });
    }

    pub(super) fn on_question(&mut self, token: u64) {
        self.asked.insert(token);
    }

    /// Notes a frame for a client that knows these voters.
    pub(super) fn hear(&mut self, from: u16, frame: &ToClient, voters: &MemberKeys, roles: &Roles) {
        // A reply to an earlier read is no witness, but a liar's word counts under whatever token it comes.
        if matches!(frame, ToClient::Read(it) if !self.asked.contains(&it.token) && roles.is_correct(from))
        {
            return;
        }
        let words = match frame {
            ToClient::Session(NodeFrame::Replies(it)) => vec![Word::Block(it.header.hash())],
            ToClient::Read(answer) => words_of(answer, voters).unwrap_or_default(),
            ToClient::Report(it) => {
                it.changes.iter().map(|it| Word::Change(it.event.position().revision)).collect()
            }
            _ => Vec::new(),
        };
        let key = key_of(from, voters);
        for word in words {
            self.said.entry(word).or_default().insert((from, key));
            if matches!(word, Word::Block(_))
                && self.of(word, voters).len() > liars(voters.members().len())
            {
                self.confirmed.insert(word);
            }
        }
    }

    /// Those of these voters that have said this with their present keys.
    pub(super) fn of(&self, word: Word, voters: &MemberKeys) -> BTreeSet<u16> {
        let has_said = |voter: &&Member| {
            self.said.get(&word).is_some_and(|it| it.contains(&(voter.id.0, Some(voter.key))))
        };
        voters.members().iter().filter(has_said).map(|voter| voter.id.0).collect()
    }

    /// Reports a result that the client accepts from too few of the voters that it knows. `check::quorum_reads` judges quorum reads.
    pub(super) fn judge(&self, fabric: &mut Fabric, client: u16, word: Word, voters: &MemberKeys) {
        let n = voters.members().len();
        let needed = match word {
            Word::Tip => (n + liars(n) + 1).div_ceil(2),
            _ => liars(n) + 1,
        };
        require(fabric, (client, word), self.of(word, voters).len(), needed);
        self.require_own(fabric, client, word, voters);
    }

    /// As [`Self::judge`] for a block, which the voters of its own epoch may vouch for too. Former and present voters never
    /// add up, since each set may have its own liars.
    pub(super) fn judge_block(
        &self,
        fabric: &mut Fabric,
        client: u16,
        header: &BlockHeader,
        voters: &MemberKeys,
    ) {
        let word = Word::Block(header.hash());
        if !self.confirmed.contains(&word) {
            let members = fabric.checks.roles().epochs.voters(header.epoch).members();
            let has_said = |member: &&Member| self.senders(word).any(|it| it.0 == member.id.0);
            let (found, needed) =
                (members.iter().filter(has_said).count(), liars(members.len()) + 1);
            require(fabric, (client, word), found, needed);
        }
        self.require_own(fabric, client, word, voters);
    }

    fn senders(&self, word: Word) -> impl Iterator<Item = (u16, Option<PublicKey>)> {
        self.said.get(&word).into_iter().flatten().copied()
    }

    fn require_own(&self, fabric: &mut Fabric, client: u16, word: Word, voters: &MemberKeys) {
        // A frame may come before the client knows its sender as a voter.
        let mut keys =
            self.senders(word).filter_map(|(id, key)| key.or_else(|| key_of(id, voters)));
        if !self.own_keys.is_empty() && !keys.any(|key| self.own_keys.contains(&key)) {
            fabric.checks.report(
                NAME,
                format!("c{client} accepts {word:?} without its own replica"),
                fabric.now,
            );
        }
    }
}

/// A linearizable read counts only from a state with the voters that the client knows.
fn words_of(ReadAnswer { token, found }: &ReadAnswer, voters: &MemberKeys) -> Option<Vec<Word>> {
    let ReadOutcome::State(state) = found else { return None };
    if direct_reader::TOKENS.contains(token) {
        Some(vec![Word::StaleRead(Word::digest(state.answer.clone()))])
    } else if page_reader::TOKENS.contains(token) {
        let reply = PageReply::decode(&state.answer).filter(|it| it.members == voters.digest())?;
        let pages = reply.results.iter().filter_map(|(_, result)| match result {
            PageResult::Page { content, .. } => Some(Word::Page(content.digest())),
            PageResult::Behind | PageResult::Dropped => None,
        });
        Some(pages.chain([Word::Tip]).collect())
    } else {
        let found = decode::<Results>(&state.answer).filter(|it| it.members == voters.digest())?;
        Some(found.results.iter().map(|it| Word::QuorumRead(it.digest())).collect())
    }
}

fn key_of(replica: u16, voters: &MemberKeys) -> Option<PublicKey> {
    voters.members().iter().find(|it| it.id.0 == replica).map(|it| it.key)
}

/// Computed without the product's code.
fn liars(voters: usize) -> usize {
    (voters - 1) / 3
}

fn require(fabric: &mut Fabric, (client, word): (u16, Word), found: usize, needed: usize) {
    if found < needed && fabric.genesis.faults().replicas_may_lie() {
        let what = format!("c{client} accepts {word:?} from {found} replicas, and needs {needed}");
        fabric.checks.report(NAME, what, fabric.now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Checks;
    use crate::check::testing::{block, roles};
    use crate::keys;
    use crate::random::Random;

    /// Whether a client of the voters 0 to 3 may accept a block from these replicas.
    fn suffice(senders: &[u16], own: Option<u16>) -> bool {
        let (roles, header) = (roles(4, &[]), block(1, &[]).header);
        let voters = keys::members(&roles.genesis);
        let mut fabric = Fabric::new(roles.genesis.clone(), 1, Random::new(1), Checks::none(roles));
        let senders = senders.iter().map(|id| (*id, key_of(*id, &voters))).collect();
        let said = [(Word::Block(header.hash()), senders)].into();
        let own_keys = Vec::from_iter(own.map(|id| keys::replica(id).public()));
        Witnesses { said, own_keys, ..Witnesses::default() }.judge_block(
            &mut fabric,
            0,
            &header,
            &voters,
        );
        fabric.checks.violation().is_none()
    }

    #[test]
    fn a_former_voter_is_neither_a_witness_nor_an_own_replica() {
        assert!(suffice(&[0, 1], None) && !suffice(&[0, 9], None));
        assert!(suffice(&[0, 2], Some(2)) && !suffice(&[0, 1, 9], Some(2)));
    }
}
