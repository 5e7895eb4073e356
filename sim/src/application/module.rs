//! An application whose first version is a WebAssembly module that tries the rules of modules, and whose second is native.
//!
//! The model never runs the module. It has native code that states what each call has to give.

use super::Workload;
use conclave_application::host::Code;
use conclave_application::{Application, Caller, Refused, State, applications, fuel};

/// The modules that the owners propose.
#[derive(Clone)]
pub(super) struct Modules {
    pub(super) good: Vec<u8>,
    /// It sets the global that will be the fuel counter.
    pub(super) bad: Vec<u8>,
    /// Other native code of the same version, which the replicas have and must not run.
    pub(super) decoy: Code,
}

/// Its last call writes `MARK`.
struct Twin<const VERSION: u32, const MARK: u32>;

pub(super) fn workload() -> Workload {
    let text = include_str!("module.wat").replace("(; MANY ;)", &"i64 ".repeat(150));
    let [good, bad] = ["", "(global.set 0 (i64.const 999999))"]
        .map(|refuel| wat::parse_str(text.replace("(; REFUEL ;)", refuel)).expect("our own text"));
    Workload {
        versions: applications![Twin<1, 1>, Twin<2, 2>],
        modules: Some(Modules { good, bad, decoy: Code::of::<Twin<1, 0>>() }),
        ..Workload::of::<Twin<1, 1>>(|_| (), |random, _, _| random.below(8).min(4))
    }
}

impl<const VERSION: u32, const MARK: u32> Application for Twin<VERSION, MARK> {
    const NAME: &str = "module";
    const VERSION: u32 = VERSION;
    type Setup = ();
    type Call = u64;
    type Query = u64;
    type Reply = ();

    fn deploy(_: &mut State<'_>, _: Option<u32>, (): ()) -> Result<(), Refused> {
        Ok(())
    }

    fn call(state: &mut State<'_>, _: &Caller, digit: u64) -> Result<(), Refused> {
        match digit {
            3 => state.burn(fuel::CALL_MAX),
            4 => state.put("n", &MARK),
            _ => Self::query(state, digit),
        }
    }

    fn query(state: &State<'_>, digit: u64) -> Result<(), Refused> {
        match digit {
            0 => state.burn(fuel::CALL_MAX),
            1 => Ok(()),
            _ => panic!("too deep, or a query that writes"),
        }
    }
}
