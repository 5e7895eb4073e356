//! The bank of `examples/bank`, whose invariant is that the sum of all balances never changes.

use super::Workload;
use crate::random::Random;
use ::bank::{Bank, Call};

pub(super) fn workload() -> Workload {
    Workload::of::<Bank>(|all| all.iter().map(|name| (name.clone(), 100)).collect(), payment)
}

/// A payment that may exceed the funds, come from another's account, go to nobody, or overflow.
fn payment(random: &mut Random, caller: &str, organizations: &[String]) -> Call {
    let account =
        |random: &mut Random, owner: &str| format!("{owner}{}", random.pick(&["", "", "/a", "/b"]));
    let anybody = |random: &mut Random| {
        let owner = if random.chance(100) { "nobody" } else { random.pick(organizations).as_str() };
        account(random, owner)
    };
    let from = if random.chance(100) { anybody(random) } else { account(random, caller) };
    let amount = if random.chance(50) { u64::MAX } else { random.below(30) };
    if random.chance(700) {
        return Call::Transfer { from, to: anybody(random), amount };
    }
    Call::Payroll { from, to: (0..random.below(5)).map(|_| anybody(random)).collect(), amount }
}
