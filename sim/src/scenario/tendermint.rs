//! The problems of Tendermint. The proposer of height h in round r is replica (h + r) mod 4.

use super::{PLAIN, Scenario};
use crate::fabric::End;
use crate::fabric::losses::{Losses, Lost};
use crate::fault::Fault;
use conclave_protocol::protocols::EngineKind;

const TENDERMINT: Scenario = Scenario { protocol: EngineKind::Tendermint, ..PLAIN };

/// Every scenario of Tendermint.
pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "tendermint-good-height",
        about: "Nothing fails: each height takes a proposal, prevotes and precommits, and has the next proposer.",
        ..TENDERMINT
    },
    Scenario {
        name: "tendermint-nil-round",
        about: "A proposer is down: the others vote nil, and the next round decides. Its next turn costs no timeout.",
        faults: || {
            vec![
                (
                    40_000,
                    "r3 loses its power",
                    Fault::Crash { id: 3, boundary: None, down: 900_000 },
                ),
                (41_000, "", Fault::Ask { more: 4 }),
            ]
        },
        ..TENDERMINT
    },
    Scenario {
        name: "tendermint-carried-lock",
        about: "Only r3 sees the polka and locks. It proposes that batch again in the next round, with the polka.",
        faults: || {
            let votes = &[Lost::Prevote, Lost::Precommit, Lost::Polka];
            let text = "in round 0 of height 2, r1 misses the proposal, and nobody hears r3";
            vec![(0, text, lose(&[Lost::Proposal], 2, &[1])), (0, "", lose(votes, 3, &[0, 1, 2]))]
        },
        ..TENDERMINT
    },
];

fn lose(kinds: &'static [Lost], from: End, to: &[End]) -> Fault {
    Fault::Lose(Losses { kinds, height: 2, round: 0, from: vec![from], to: to.to_vec() })
}
