//! A comparison for tests: the second side has twice the throughput of the first and half its latency, and the third
//! side the opposite.

use std::collections::BTreeMap;

use super::result::{Comparison, Decision, LoadShape, LoadStep, Outage, Side, SideRound};
use crate::cli::bench::runner::counters::PerOperation;
use crate::cli::bench::runner::machine::Machine;

pub(super) fn comparison() -> Comparison {
    let side = |protocol: &'static str, replicas| Side {
        label: protocol.into(),
        protocol,
        replicas,
        tolerates_lies: replicas == 4,
    };
    let turns = (1..=2).flat_map(|round| [0, 1, 2].map(|side| turn(round, side))).collect();
    Comparison {
        version: "0",
        build: "production",
        command: "conclave bench --compare pbft,raft,tendermint".into(),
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
        sides: vec![side("pbft", 4), side("raft", 3), side("tendermint", 4)],
        turns,
        decisions: vec![Decision {
            side: 0,
            replicas: 4,
            message_delays: 3.02,
            messages: Some(24.0),
        }],
    }
}

fn turn(round: u32, side: usize) -> SideRound {
    let faster = [1.0, 2.0, 0.5][side];
    let proposals: [&[f64]; 3] = [&[8.0, 0.0, 0.0, 0.0], &[0.0, 8.0, 0.0], &[2.0; 4]];
    let steps = [1, 16, 64].map(|clients| {
        let ms = f64::from(clients) / faster;
        let purposes = [("signing".to_owned(), 60.0 / faster), ("storage".to_owned(), 40.0)];
        LoadStep {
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
            proposals: proposals[side].to_vec(),
        }
    });
    let writes = vec![50, 50, 0, 0, 40, 50];
    let outage = Outage { pause_ms: 100.0, failed: 0, interval_ms: 50.0, first_ms: -100.0, writes };
    SideRound { round, side, steps: steps.to_vec(), outage, degraded: None }
}
