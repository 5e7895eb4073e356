//! An application that does whatever its caller says, so that calls meet every rule of execution.

use super::Workload;
use crate::random::Random;
use conclave_application::host::Code;
use conclave_application::{Application, Caller, Refused, State, applications, fuel};

/// A call is a list of steps, each a verb and a number. The reply has the number of rows that its last scan found.
/// An altered build has another source, and its deployment writes another row.
struct Probe<const VERSION: u32, const IS_ALTERED: bool = false>;

type Step = (String, u64);

pub(super) fn workload() -> Workload {
    let versions = applications![Probe<1>, Probe<2>];
    let other_build = Some(Code::of::<Probe<2, true>>());
    Workload {
        versions,
        other_build,
        takes_any_rows: true,
        ..Workload::of::<Probe<1>>(|_| (), steps)
    }
}

fn steps(random: &mut Random, _caller: &str, _organizations: &[String]) -> Vec<Step> {
    let verbs = ["add", "add", "add", "delete", "scan", "refuse", "panic"];
    let count = random.between(1, 3);
    let mut verbs: Vec<&str> = (0..count).map(|_| *random.pick(&verbs)).collect();
    if random.chance(700) {
        verbs.insert(0, "burn");
    }
    verbs.into_iter().map(|verb| (verb.to_owned(), random.below(4))).collect()
}

impl<const VERSION: u32, const IS_ALTERED: bool> Application for Probe<VERSION, IS_ALTERED> {
    const NAME: &str = "probe";
    const VERSION: u32 = VERSION;
    const SOURCE: &[&str] = if IS_ALTERED { &["altered"] } else { &["original"] };
    type Setup = ();
    type Call = Vec<Step>;
    type Query = Vec<Step>;
    type Reply = (u32, usize);

    fn deploy(state: &mut State<'_>, previous: Option<u32>, (): ()) -> Result<(), Refused> {
        state.put(if IS_ALTERED { "altered" } else { "previous" }, &previous)
    }

    fn call(state: &mut State<'_>, _: &Caller, steps: Vec<Step>) -> Result<Self::Reply, Refused> {
        let mut rows = 0;
        for (verb, number) in steps {
            let key = number.to_string();
            match verb.as_str() {
                "add" => {
                    // The application ignores errors, so that the replica has to notice those of its disk.
                    let count = state.get::<u64>(&key).ok().flatten().unwrap_or(0);
                    state.put(&key, &(count + 1))?;
                }
                "delete" => state.delete(key)?,
                "scan" => rows = count(state)?,
                "burn" => state.burn(fuel::CALL_MAX / 100 * (97 + number))?,
                "refuse" => return Err("as asked".into()),
                _ => panic!("as asked"),
            }
        }
        Ok((VERSION, rows))
    }

    fn query(state: &State<'_>, _: Vec<Step>) -> Result<Self::Reply, Refused> {
        Ok((VERSION, count(state)?))
    }
}

fn count(state: &State<'_>) -> Result<usize, Refused> {
    Ok(state.range_bytes(b"", None, usize::MAX)?.len())
}
