//! An application whose first version is a WebAssembly module that tries the rules of modules, and whose second is native.
//! A third may be a module again.
//!
//! The model never runs the module. It has native code that states what each call has to give.

use super::Workload;
use conclave_application::host::Code;
use conclave_application::{Application, Caller, Refused, State, applications, fuel};

const IMPORTS: &str = r#"
    (import "conclave" "emit" (func $emit (param i32 i32 i32 i32) (result i32)))
    (import "conclave" "forget_events" (func $forget (param i32)))"#;
const EMIT: &str = "(drop (call $emit (i32.const 12) (i32.const 1) (i32.const 13) (i32.const 1)))";
const FORGET: &str = "(call $forget (i32.const 3))";

/// The calls that clients choose from. The longest make all others busy, and so are rare.
const CALLS: [u64; 14] = [0, 1, 2, 3, 4, 4, 5, 6, 6, 7, 7, 7, 7, 7];

/// The modules that the owners propose.
#[derive(Clone)]
pub(crate) struct Modules {
    /// It has events, and so needs cluster version 4.
    pub(crate) emitting: Vec<u8>,
    /// The same without events, and its twin.
    pub(crate) plain: (Vec<u8>, Code),
    /// It sets the global that will be the fuel counter.
    pub(crate) bad: Vec<u8>,
    /// Other native code of the same version, which the replicas have and must not run.
    pub(crate) decoy: Code,
}

/// Its call 4 writes `MARK`.
struct Twin<const VERSION: u32, const MARK: u32, const EMITS: bool = true>;

pub(super) fn workload() -> Workload {
    let text = include_str!("module.wat").replace("(; MANY ;)", &"i64 ".repeat(150));
    let [emitting, plain, bad] = [
        text.replace("(; IMPORTS ;)", IMPORTS)
            .replace("(; EMIT ;)", EMIT)
            .replace("(; FORGET ;)", FORGET),
        text.clone(),
        text.replace("(; REFUEL ;)", "(global.set 0 (i64.const 999999))"),
    ]
    .map(|text| wat::parse_str(text).expect("our own text"));
    let (plain, decoy) = ((plain, Code::of::<Twin<1, 1, false>>()), Code::of::<Twin<1, 0>>());
    Workload {
        versions: applications![Twin<1, 1>, Twin<2, 2>],
        modules: Some(Modules { emitting, plain, bad, decoy }),
        ..Workload::of::<Twin<1, 1>>(|_| 0, |random, _, _| *random.pick(&CALLS))
    }
}

impl<const VERSION: u32, const MARK: u32, const EMITS: bool> Application
    for Twin<VERSION, MARK, EMITS>
{
    const NAME: &str = "module";
    const VERSION: u32 = VERSION;
    const SOURCE: &[&str] = &["twin"];
    type Setup = u64;
    type Call = u64;
    type Query = u64;
    type Reply = ();

    fn deploy(_: &mut State<'_>, _: Option<u32>, _: u64) -> Result<(), Refused> {
        Ok(())
    }

    fn configure(state: &mut State<'_>, digit: u64) -> Result<(), Refused> {
        if digit == 1 {
            return Err(Refused::not_configurable());
        }
        state.put("e", &digit)?;
        if EMITS { state.emit("e", &7) } else { Ok(()) }
    }

    fn call(state: &mut State<'_>, _: &Caller, digit: u64) -> Result<(), Refused> {
        match digit {
            3 => state.burn(fuel::MODULE_MAX),
            4 => state.put("n", &MARK),
            6 | 7 if EMITS => {
                state.forget_events(if digit == 6 { 3 } else { 0 })?;
                (0..2).try_for_each(|_| state.emit("e", &7))
            }
            _ => Self::query(state, digit),
        }
    }

    fn query(state: &State<'_>, digit: u64) -> Result<(), Refused> {
        match digit {
            0 => state.burn(fuel::MODULE_MAX),
            1 => Ok(()),
            // The module needs a little more. Debts are repaid in steps of ten million, so that changes no result.
            5 => state.burn(20_000_000),
            6 | 7 if !EMITS => Ok(()),
            _ => panic!("too deep, or a query that writes"),
        }
    }
}
