//! A node with the bank and an upgrade of it, for the tests. With the variable `OTHER_SOURCE` it stands for a program
//! whose upgrade was built from other files.

use bank::Bank;
use conclave_application::{Application, Caller, Refused, State, applications};

/// The same bank as version 2, from one of two sources.
struct Upgrade<const SOURCE: usize>;

impl<const SOURCE: usize> Application for Upgrade<SOURCE> {
    const NAME: &str = Bank::NAME;
    const VERSION: u32 = 2;
    const SOURCE: &[&str] = &[["one source", "another source"][SOURCE]];
    type Setup = <Bank as Application>::Setup;
    type Call = bank::Call;
    type Query = bank::Query;
    type Reply = u64;

    fn deploy(
        state: &mut State<'_>,
        previous: Option<u32>,
        setup: Self::Setup,
    ) -> Result<(), Refused> {
        Bank::deploy(state, previous, setup)
    }

    fn call(state: &mut State<'_>, caller: &Caller, call: Self::Call) -> Result<u64, Refused> {
        Bank::call(state, caller, call)
    }

    fn query(state: &State<'_>, query: Self::Query) -> Result<u64, Refused> {
        Bank::query(state, query)
    }
}

fn main() -> std::process::ExitCode {
    conclave_node::main(if std::env::var_os("OTHER_SOURCE").is_some() {
        applications![Bank, Upgrade<1>]
    } else {
        applications![Bank, Upgrade<0>]
    })
}
