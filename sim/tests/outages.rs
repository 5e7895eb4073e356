//! Many sessions of one key come back together after a long partition.

use conclave_protocol::membership::Limits;
use conclave_protocol::protocols::EngineKind;
use conclave_sim::client::{Habit, Load};
use conclave_sim::plan::{Attackers, Options, Plan, Switch, slow_links};
use conclave_sim::run;

const SECOND: u64 = 1_000_000;

/// All that a key may have.
const SESSIONS: u64 = 256;

/// Each session has four callers, which time out after ten seconds and call again. The checks of every run include that no
/// correct client is throttled.
fn plan(protocol: EngineKind, reconnects: bool) -> Plan {
    let options = Options {
        protocol,
        replicas: Some(4),
        attackers: Attackers::None,
        calm: true,
        plain: true,
        // This switches the cluster to a version with so many sessions.
        coordination: Switch::Always,
        ..Options::default()
    };
    let mut plan = Plan::new(1, &options);
    (plan.coordination, plan.far, plan.rests) = (None, Vec::new(), false);
    (plan.limits, plan.tick) = (Limits::default(), 20_000);
    plan.speeds.iter_mut().for_each(|speed| speed.checkpoint = 0);
    let session = |number| Habit {
        requests: 0,
        outstanding: 4,
        pause: (100, 1_000),
        keys: 1 << 20,
        life: u64::MAX,
        quorum_reads: false,
        stale_reads: false,
        load: Load {
            timeout: Some(10 * SECOND),
            key: Some(0),
            begins: 3 * SECOND + number * SECOND / 10,
            ..Load::default()
        },
    };
    plan.clients = (0..SESSIONS).map(session).collect();
    plan.heal_at = 30 * SECOND;
    slow_links::add_outage(&mut plan, 600 * SECOND, 240, reconnects);
    plan
}

#[test]
fn all_sessions_of_a_key_write_within_ten_seconds_after_a_partition_of_ten_minutes() {
    for protocol in [EngineKind::Pbft, EngineKind::Tendermint, EngineKind::Raft] {
        for reconnects in [false, true] {
            let plan = plan(protocol, reconnects);
            let healed = plan.heal_at;
            let outcome = run::planned(plan, None, None);
            let took_ms = outcome.time.saturating_sub(healed) / 1000;
            println!("{protocol}, new connections: {reconnects}: {took_ms} ms");
            assert_eq!(outcome.finding(), None, "{protocol}, {reconnects}");
            assert!(
                outcome.answered >= 2 * SESSIONS && took_ms <= 10_000,
                "{protocol}: {took_ms} ms"
            );
        }
    }
}
