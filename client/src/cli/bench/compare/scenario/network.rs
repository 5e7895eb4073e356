//! The network of a scenario. The hosts of its proxies are the members' replicas, and then the clients of each site.

use conclave_config::scenario::Scenario;
use std::collections::BTreeSet;

use crate::cli::bench::runner::testnet::Testnet;
use crate::cli::cluster::proxy::{Link, Proxies};
use crate::cli::output::Failure;

/// Puts the replicas of a testnet that does not run yet at their sites, and the `homes` of each group of clients at theirs.
pub(super) fn lay(
    scenario: &Scenario,
    testnet: &Testnet,
    homes: &[Vec<usize>],
) -> Result<Proxies, Failure> {
    let proxies = testnet.proxies()?;
    for (site, it) in scenario.sites.iter().enumerate() {
        let groups = scenario.clients.iter().zip(homes).filter(|(group, _)| group.site == site);
        let homes = groups.flat_map(|(_, homes)| homes.iter().copied());
        testnet.move_clients(homes, (&proxies, scenario.members.len() + site), Link::GOOD)?;
        if let Some(mbit) = it.mbit_per_second {
            let hosts = hosts(scenario).filter(|(_, at)| *at == site).map(|(host, _)| host);
            proxies.limit_bandwidth(hosts.collect(), (mbit * 125_000.0) as u32);
        }
    }
    connect_sites(scenario, &proxies, &BTreeSet::new());
    Ok(proxies)
}

/// Gives all links their round trips, and cuts those of these members.
pub fn connect_sites(scenario: &Scenario, proxies: &Proxies, cut_off: &BTreeSet<usize>) {
    for (from, here) in hosts(scenario) {
        for (to, there) in hosts(scenario) {
            let up = !cut_off.contains(&from) && !cut_off.contains(&to);
            let delay = scenario.sites[here].round_trips[there] / 2;
            proxies.set(from, to, Link { up, delay, ..Link::GOOD });
        }
    }
}

/// Each host, with its site.
fn hosts(scenario: &Scenario) -> impl Iterator<Item = (usize, usize)> {
    scenario.members.iter().map(|it| it.site).chain(0..scenario.sites.len()).enumerate()
}
