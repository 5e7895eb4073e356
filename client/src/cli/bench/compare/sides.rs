//! The protocols that are compared, and what each survives.

use conclave_config::program::words::listed;
use conclave_protocol::protocols::{EngineKind, Protocol};
use conclave_protocol::quorum::Faults;
use serde::Serialize;
use std::str::FromStr;

use crate::cli::bench::runner::chart::SIDES;

/// Two to six protocols, as `pbft,raft` names them. One may come twice, which shows the noise of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli::bench) struct Protocols(pub(in crate::cli::bench) Vec<Protocol>);

/// A protocol, and the size of its clusters.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Side {
    /// The protocol's title, followed by the side's number if another side has the same protocol.
    pub(super) label: String,
    #[serde(skip)]
    pub(super) protocol: Protocol,
    #[serde(rename = "protocol")]
    pub(super) name: &'static str,
    pub(super) replicas: usize,
    /// Whether the protocol still works correctly when the failing replicas lie.
    pub(super) tolerates_lies: bool,
}

impl Side {
    /// How many of its replicas may crash.
    pub(super) fn crashes(&self) -> usize {
        self.replicas - Faults::tolerated_by(self.name).of(self.replicas).quorum()
    }
}

impl FromStr for Protocols {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.to_lowercase();
        let names: Vec<&str> = text.split(',').map(str::trim).collect();
        if !(2..=SIDES.len()).contains(&names.len()) {
            let example = EngineKind::ALL.map(EngineKind::name).join(",");
            return Err(format!(
                "expected two to six protocols with commas between them, as in {example}"
            ));
        }
        let protocol =
            |name: &str| conclave_config::protocol::parse(name).map_err(|error| error.to_string());
        names.into_iter().map(protocol).collect::<Result<_, _>>().map(Self)
    }
}

/// The sides with so many `members`, or else with the fewest replicas that tolerate so many `faults`.
pub(super) fn sides(protocols: &[Protocol], members: Option<usize>, faults: usize) -> Vec<Side> {
    let side = |(protocol, place): (&Protocol, usize)| {
        let (name, title, kind) =
            (protocol.name(), protocol.title(), Faults::tolerated_by(protocol.name()));
        let is_alone = protocols.iter().filter(|other| *other == protocol).count() == 1;
        let label = if is_alone { title.to_owned() } else { format!("{title} {place}") };
        let replicas =
            members.unwrap_or_else(|| (0..).take_while(|it| kind.of(*it).f() < faults).count());
        Side { label, protocol: *protocol, name, replicas, tolerates_lies: kind.replicas_may_lie() }
    };
    protocols.iter().zip(1..).map(side).collect()
}

/// Says how many crashes and lies each side survives.
pub(super) fn survival(sides: &[Side]) -> String {
    let alike =
        sides.chunk_by(|a, b| (a.replicas, a.tolerates_lies) == (b.replicas, b.tolerates_lies));
    let sentences = alike.map(|sides| {
        let (side, names) = (&sides[0], listed(sides.iter().map(|it| it.label.clone())));
        let sizes = Faults::tolerated_by(side.name).of(side.replicas);
        let counted = |count, one, many| format!("{count} {}", if count == 1 { one } else { many });
        let crashes = counted(side.crashes(), "crash", "crashes");
        let liars = counted(sizes.f(), "liar", "liars");
        let lies =
            if side.tolerates_lies { format!(" or {liars}") } else { ", but no liar".to_owned() };
        let verb = if sides.len() == 1 { "survives" } else { "survive" };
        format!("With {} members, {names} {verb} {crashes}{lies}.", sizes.n())
    });
    Vec::from_iter(sentences).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use Protocol::{Pbft, Raft, Tendermint};

    #[test]
    fn two_to_six_protocols_are_taken_and_anything_else_is_refused_in_one_sentence() {
        assert_eq!(
            "pbft,tendermint,raft,paxos,vsr,zab".parse(),
            Ok(Protocols(Protocol::ALL[..6].to_vec()))
        );
        assert_eq!("pbft, PBFT".parse(), Ok(Protocols(vec![Pbft; 2])));
        for (text, expected) in [
            ("pbft", "expected two to six protocols"),
            ("pbft,raft,pbft,raft,pbft,raft,zab", "expected two to six protocols"),
            ("pbft,", "unknown protocol"),
            ("pbft,epaxos", "unknown protocol \"epaxos\""),
        ] {
            let error = text.parse::<Protocols>().unwrap_err();
            assert!(error.contains(expected) && !error.contains('\n'), "{text}: {error}");
        }
    }

    #[test]
    fn clusters_are_as_large_as_their_faults_ask_for_and_two_of_one_protocol_are_told_apart() {
        let found = Vec::from_iter(
            sides(&[Pbft, Raft, Pbft], None, 2)
                .into_iter()
                .map(|it| format!("{}: {}", it.label, it.replicas)),
        );
        assert_eq!(found, ["PBFT 1: 7", "Raft: 5", "PBFT 3: 7"]);
    }

    #[test]
    fn six_members_survive_more_crashes_than_lies() {
        assert_eq!(
            survival(&sides(&[Raft, Pbft, Tendermint], Some(6), 1)),
            "With 6 members, Raft survives 2 crashes, but no liar.\nWith 6 members, PBFT and Tendermint survive 2 crashes or 1 liar."
        );
    }
}
