//! Mistakes that were written without a look at the attackers. Most are searched for with the seeds of a default hunt.

use super::authority::MODULE;
use super::members::QUIET;
use super::{Mistake, RunShape, SEED, Who, mistake};
use crate::check::{claims, client_epochs, proofs, store};
use crate::client::witnesses;
use crate::plan::{Length, StoryChoice, Switch};
use crate::world::browsing;
use conclave_protocol::protocols::EngineKind;

const PBFT: RunShape = RunShape {
    changes: Switch::Random,
    pruning: Switch::Random,
    coordination: Switch::Random,
    length: Length::Mixed,
    ..SEED
};
pub(super) const TENDERMINT: RunShape = RunShape { protocol: EngineKind::Tendermint, ..PBFT };
const RAFT: RunShape = RunShape { protocol: EngineKind::Raft, ..PBFT };

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "native-digest-outlives-module",
        "the digest of a native version is demanded after a module has replaced it",
        &["accountability"],
        MODULE,
    ),
    mistake(
        "lease-needs-its-client",
        "a lease cannot end once its client is revoked",
        &["liveness"],
        &[RunShape {
            wish: Some("clients"),
            coordination: Switch::Always,
            length: Length::Short,
            ..QUIET
        }],
    ),
    mistake(
        "old-view-changes-reused",
        "a NEW-VIEW may rest on VIEW-CHANGEs of another view",
        &["certificates are a quorum's"],
        &[RunShape { attack: Who::Named("new-view-liar"), length: Length::Short, ..PBFT }],
    ),
    mistake(
        "start-ends-view-change",
        "a replica that restarts during a view change takes the view for entered",
        &["nothing panics"],
        &[PBFT],
    ),
    mistake(
        "renewed-lock-not-journaled",
        "locking the same batch in a later round is not journaled",
        &["votes are journaled"],
        &[TENDERMINT],
    ),
    mistake(
        "round-forgotten-at-start",
        "a restart returns to round 0",
        &["liveness"],
        &[RunShape {
            attack: Who::None,
            story: StoryChoice::Rare,
            length: Length::Short,
            ..TENDERMINT
        }],
    ),
    mistake(
        "signer-counted-twice",
        "a certificate may list one signer several times",
        &["only proofs pass"],
        &[PBFT],
    ),
    mistake(
        "raft-match-outlasts-term",
        "a follower keeps how far its log matched the previous leader's",
        &["state machine safety"],
        &[RAFT],
    ),
    mistake(
        "raft-earlier-vote-counted",
        "a candidate counts a vote of an earlier term",
        &["log matching"],
        &[RunShape { length: Length::Short, ..super::ELECTIONS }],
    ),
    mistake(
        "owner-of-another-replica",
        "any owner passes for the owner of a replica",
        &["governance"],
        &[RunShape { wish: Some("trespass"), length: Length::Short, ..PBFT }],
    ),
    mistake(
        "renewal-keeps-tally",
        "a renewal keeps the votes to end the lease",
        &["results equal the model's"],
        &[RunShape {
            attack: Who::Named("lease-thief"),
            calm: true,
            length: Length::Short,
            ..PBFT
        }],
    ),
    mistake(
        "parent-hash-not-compared",
        "a header passes for a parent whatever its hash",
        &["proven means true"],
        &[PBFT],
    ),
    mistake(
        "trie-proof-ends-early",
        "a row is absent wherever its proof ends",
        &[browsing::NAME],
        &[PBFT],
    ),
    mistake(
        "members-of-a-link-unchecked",
        "the end of an epoch may name any next members",
        &[client_epochs::NAME, browsing::NAME],
        &[PBFT],
    ),
    mistake(
        "view-change-above-its-certificate",
        "a VIEW-CHANGE may claim a higher checkpoint than it proves",
        &[proofs::NAME],
        &[PBFT],
    ),
    mistake(
        "read-reply-counted-twice",
        "a voter that replies twice to a read has two votes",
        &[witnesses::NAME, "quorum reads", "stale reads", store::PAGES],
        &[PBFT],
    ),
    mistake(
        "token-of-any-reads",
        "a call with any two reads proves a token",
        &[store::TOKENS],
        &[PBFT],
    ),
    mistake(
        "any-put-passes-for-creation",
        "a later put in the same block passes for the creation of a lock's key",
        &[store::TOKENS],
        &[PBFT],
    ),
    mistake(
        "token-signed-by-the-asker",
        "whoever inspects a claim may sign its token",
        &[store::TOKENS],
        &[PBFT],
    ),
    mistake(
        "lease-timers-start-again",
        "a change of voters gives each lease its whole time again",
        &[store::LEASE_TIMERS],
        &[PBFT],
    ),
    mistake(
        "page-holds-for-ever",
        "a replica vouches for a key's value at revisions before its last put",
        &[store::PAGES],
        &[PBFT],
    ),
    mistake(
        "view-change-without-certificate",
        "a VIEW-CHANGE may claim a checkpoint without any certificate",
        &[claims::NAME],
        &[RunShape {
            hasty: true,
            calm: true,
            length: Length::Short,
            ..super::with("view-change-liar")
        }],
    ),
    mistake(
        "precommit-without-polka",
        "a precommit for a batch needs no polka",
        &[claims::NAME],
        &[TENDERMINT],
    ),
];
