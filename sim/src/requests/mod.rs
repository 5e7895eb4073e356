//! Runs in which one ledger executes drawn requests, without agreement.
//!
//! A simulated cluster has to stay alive, so its operators and clients follow scripts. Here nothing is scripted: any key sends any
//! request, with whatever rights the earlier ones have left it. Meanwhile versions switch, voters change, weeks pass and the
//! process restarts. The same models judge the results as in a cluster.
//!
//! | file           | job                                                        |
//! |----------------|------------------------------------------------------------|
//! | `ledger`       | the executor, and the models that see each of its blocks   |
//! | `describing`   | puts requests and results into words                       |
//! | `sessions`     | signs and numbers requests, and repeats some               |
//! | `draw`         | draws senders, and the names and keys that all forms share |
//! | `store`        | the forms of transactions, store calls and votes on leases |
//! | `governance`   | the forms of notices, motions and changes of clients       |
//! | `applications` | the forms of deployments, calls and inquiries              |
//! | `affected`     | puts requests around a change of governance that affects them |
//! | `receipts`     | makes receipts of requests, and proofs of values           |
//! | `seals`        | the forms of generations and published keys                |

mod affected;
mod applications;
mod describing;
mod draw;
mod governance;
mod ledger;
mod receipts;
mod seals;
mod sessions;
mod store;

pub use ledger::READS;

use self::draw::{Draw, Topic};
use self::ledger::Ledger;
use self::sessions::Sessions;
use crate::application::Workload;
use crate::keys;
use crate::random::Random;
use crate::world::RunOutcome;
use conclave_protocol::governance::DAY_MS;
use conclave_protocol::membership::{Genesis, Limits};
use conclave_protocol::protocols::EngineKind;
use std::io::Write;

/// The blocks of a run.
const BLOCKS: u64 = 600;

/// Runs a seed, and writes each request with its result. The protocol only decides whether replicas may lie.
pub(crate) fn play(seed: u64, protocol: EngineKind, trace: Option<Box<dyn Write>>) -> RunOutcome {
    let mut random = Random::new(seed);
    let workload =
        Workload::named(random.pick::<&str>(&["probe", "module"])).expect("our own name");
    let mut ledger = Ledger::new(genesis(protocol, &mut random), workload, seed, trace);
    let (topics, mut sessions) = (Topic::mix(&mut random), Sessions::default());
    let mut keys_made = 0;
    while ledger.height() < BLOCKS && !ledger.has_violation() {
        let key = Draw { random: &mut random, ledger: &ledger, keys_made: &mut keys_made }.key(b"");
        ledger.prove(&key, &mut random);
        let mut draw = Draw { random: &mut random, ledger: &ledger, keys_made: &mut keys_made };
        if let Some(change) = draw.change() {
            ledger.execute(Some(change), Vec::new());
            continue;
        }
        let (asker, inquiry) = (draw.any_key(), draw.inquiry());
        let drawn = (0..draw.pick(&[1, 1, 2, 4, 8])).flat_map(|_| {
            let requests = draw.requests(&topics);
            draw.with_affected(requests)
        });
        let drawn = Vec::from_iter(drawn);
        let block = ledger.execute(None, sessions.sign(drawn, &ledger, &mut random));
        sessions.follow(&block);
        ledger.inquire(asker, &inquiry);
        if random.chance(10) {
            ledger.restart();
        }
        if random.chance(10) {
            sessions.forget_requests();
            ledger.wait(random.pick(&[1, 6, 7, 13]) * DAY_MS);
        }
    }
    ledger.outcome()
}

fn genesis(protocol: EngineKind, random: &mut Random) -> Genesis {
    let limits = Limits {
        key_bytes_max: 64,
        value_bytes_max: 512,
        request_bytes_max: 4096,
        ..Limits::default()
    };
    let replicas =
        if protocol == EngineKind::Raft { random.between(1, 4) } else { random.between(4, 7) };
    let mut genesis = keys::genesis(replicas as u16, draw::FIRST_CLIENTS, limits);
    protocol.name().clone_into(&mut genesis.protocol);
    for client in &mut genesis.clients {
        (client.role, client.prefix) =
            (*random.pick(&draw::ROLES), (*random.pick(&draw::PREFIXES)).into());
    }
    genesis
}
