//! Reads a home's list of own replicas, one of which must confirm every result, and explains why none of them can.

use conclave_config::ConfigError;
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::own_replicas::{self, FILE_NAME};
use conclave_crypto::PublicKey;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::types::Epoch;

/// The keys that a home lists.
pub(crate) fn load(
    config: &ClientConfig,
    genesis: &Genesis,
) -> Result<Vec<PublicKey>, ConfigError> {
    let keys = own_replicas::of_client(config)?;
    if !keys.is_empty() && !genesis.faults().replicas_may_lie() {
        return Err(ConfigError::Option(format!(
            "this home has a file {FILE_NAME}, but the cluster's replicas trust each other, so it protects nothing; remove it"
        )));
    }
    Ok(keys)
}

/// The former voters whose keys the home still lists.
#[must_use]
pub fn former<'a>(chain: &'a EpochChain, genesis: &'a Genesis) -> Vec<&'a Member> {
    let later = chain.links_before(Epoch(u64::MAX)).iter().flat_map(|link| &link.members);
    let all = genesis.membership.members.iter().chain(later);
    let is_former = |it: &&Member| !chain.members().members().iter().any(|now| now.key == it.key);
    let of_key = |key| all.clone().filter(is_former).find(|it| it.key == key);
    chain.own_replicas().iter().copied().filter_map(of_key).collect()
}

/// The reason why no voter is one of the home's own replicas, if it lists any.
#[must_use]
pub fn why_none_votes(chain: &EpochChain, genesis: &Genesis) -> Option<String> {
    let own = chain.members().own();
    if !own.are_demanded() || !own.ids().is_empty() {
        return None;
    }
    Some(match former(chain, genesis).first() {
        Some(Member { id, .. }) if chain.members().key(*id).is_some() => format!(
            "replica {id} no longer has the key in {FILE_NAME}; if you have rotated it, run `conclave-node independent` \
             again, and otherwise ask the other owners why they changed it"
        ),
        Some(Member { id, .. }) => {
            format!("replica {id}, whose key is in {FILE_NAME}, is no longer a voter")
        }
        None => format!(
            "no key in {FILE_NAME} belongs to a voter; a newcomer becomes one when it has caught up, an observer never does, \
             and `conclave-node independent` writes the key of a replica"
        ),
    })
}
