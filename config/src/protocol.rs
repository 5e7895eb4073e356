//! The names of protocols as users type them, and the protocols' requirements on a cluster.

use crate::error::ConfigError;
use crate::parse::nearest::nearest;
use conclave_protocol::protocols::{Algorithm, Protocol};

/// All names, for a message that says what is expected.
pub(crate) const NAMES: &str = r#""pbft", "tendermint", "raft", "paxos", "vsr" or "zab""#;

/// The protocol with this name.
///
/// # Errors
/// If there is none. The message lists the names.
pub fn parse(name: &str) -> Result<Algorithm, ConfigError> {
    Algorithm::named(name)
        .ok_or_else(|| unknown(name, Algorithm::ALL.iter().map(|it| it.name()), NAMES))
}

/// The engine with this name, for commands that do not run Raft's relatives.
///
/// # Errors
/// If there is none. The message lists the names.
pub fn parse_engine(name: &str) -> Result<Protocol, ConfigError> {
    let engine = Protocol::ALL.into_iter().find(|it| it.name() == name);
    engine.ok_or_else(|| {
        unknown(name, Protocol::ALL.map(Protocol::name), r#""pbft", "raft" or "tendermint""#)
    })
}

fn unknown(name: &str, names: impl IntoIterator<Item = &'static str>, listed: &str) -> ConfigError {
    let meant = nearest(name, names)
        .map_or_else(String::new, |meant| format!("; did you mean \"{meant}\"?"));
    ConfigError::Option(format!("unknown protocol {name:?}, expected {listed}{meant}"))
}

/// Refuses a number of replicas that the protocol does not take, and says which it takes.
pub(crate) fn check_replicas(protocol: Algorithm, count: usize) -> Result<(), String> {
    let (min, max) = protocol.engine().replicas().into_inner();
    if (min..=max).contains(&count) {
        return Ok(());
    }
    Err(match protocol.engine() {
        Protocol::Pbft | Protocol::Tendermint => {
            format!("expected {min} to {max}: {protocol} with at least {min} tolerates one liar")
        }
        Protocol::Raft => {
            format!("expected {min} to {max}: {protocol} with three tolerates one that is down")
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::quorum::Faults;

    #[test]
    fn every_name_is_parsed_listed_and_known_to_the_quorums() {
        for &protocol in Algorithm::ALL {
            let name = protocol.name();
            assert_eq!(parse(name).ok(), Some(protocol));
            assert!(NAMES.contains(&format!("{name:?}")));
            let crashes = protocol.engine() == Protocol::Raft;
            assert_eq!(Faults::tolerated_by(name) == Faults::Crash, crashes);
        }
    }

    #[test]
    fn no_other_name_founds_a_cluster() {
        for name in ["Paxos", "paxo", "vr", "zab ", "multi-paxos", ""] {
            assert!(parse(name).is_err(), "{name}");
        }
        assert!(parse_engine("paxos").is_err(), "the command would run Raft");
    }
}
