//! The simulation of `docs/use/applications.md` in release 0.8. It only has to compile, like the files beside it.
#![expect(dead_code, reason = "nothing runs this code")]
#![expect(clippy::unwrap_used, reason = "the page shows a test")]

use bank::{Bank, Call};
use conclave_sim::application::Workload;

fn the_sum_never_changes() {
    let bank = Workload::of::<Bank>(
        |organizations| organizations.iter().map(|name| (name.clone(), 100)).collect(),
        |random, caller, organizations| Call::Transfer {
            from: caller.to_owned(),
            to: random.pick(organizations).clone(),
            amount: random.below(80),
        },
    );
    bank.hunt(0..1_000).unwrap();
}

fn repeat_a_failure(bank: &Workload) {
    if let Err(found) = bank.hunt(0..1_000) {
        let _ = bank.trace(found.protocol, found.seed, std::io::stderr());
    }
}
