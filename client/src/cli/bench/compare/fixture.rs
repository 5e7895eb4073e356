//! A comparison for tests: the second side has twice the throughput and half the latency.

use std::collections::BTreeMap;

use super::machine::Machine;
use super::result::{Comparison, LoadShape, Outage, PerOperation, Side, Step, Turn};

pub(super) fn comparison() -> Comparison {
    let side = |protocol: &'static str, replicas| Side {
        label: protocol.into(),
        protocol,
        replicas,
        tolerates_lies: replicas == 4,
    };
    let turns = (1..=2).flat_map(|round| [0, 1].map(|side| turn(round, side))).collect();
    Comparison {
        version: "0",
        command: "conclave bench --compare pbft,raft".into(),
        started: "2026-01-01T00:00:00Z".into(),
        machine: Machine { cores: 2, ..Machine::default() },
        faults: 1,
        load: LoadShape {
            clients: 16,
            size_bytes: 512,
            ops_per_transaction: 1,
            warm_up_s: 1.0,
            duration_s: 5.0,
        },
        sides: [side("pbft", 4), side("raft", 3)],
        turns,
    }
}

fn turn(round: u32, side: usize) -> Turn {
    let faster = if side == 0 { 1.0 } else { 2.0 };
    let steps = [1, 16, 64].map(|clients| {
        let ms = f64::from(clients) / faster;
        let purposes = [("signing".to_owned(), 60.0 / faster), ("storage".to_owned(), 40.0)];
        Step {
            clients,
            operations: 1000,
            errors: 0,
            seconds: 1.0,
            ops_per_second: 1000.0 * faster,
            p50_ms: ms,
            p95_ms: 2.0 * ms,
            p99_ms: 3.0 * ms,
            max_ms: 4.0 * ms,
            percentiles: vec![[0.0, ms / 2.0], [50.0, ms], [99.0, 3.0 * ms], [99.9, 4.0 * ms]],
            per_operation: Some(PerOperation {
                cpu_us: 100.0,
                cpu_us_by_purpose: BTreeMap::from(purposes),
                ..PerOperation::default()
            }),
        }
    });
    let writes = vec![50, 50, 0, 0, 40, 50];
    let outage = Outage { pause_ms: 100.0, failed: 0, interval_ms: 50.0, first_ms: -100.0, writes };
    Turn { round, side, steps: steps.to_vec(), outage }
}
