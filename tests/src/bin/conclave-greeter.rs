//! A node with a small application, for the tests. The variable `GREETING` stands for whatever makes two builds of the
//! same source differ, such as the version of a library.

use conclave_application::{Application, Caller, Refused, State, applications};

/// Greets a name, and remembers the greeting under it.
struct Greeter;

impl Application for Greeter {
    const NAME: &str = "greeter";
    const VERSION: u32 = 1;
    type Setup = serde_json::Value;
    type Call = String;
    type Query = String;
    type Reply = Option<String>;

    fn deploy(_: &mut State<'_>, _: Option<u32>, _: Self::Setup) -> Result<(), Refused> {
        Ok(())
    }

    fn call(state: &mut State<'_>, _: &Caller, name: String) -> Result<Self::Reply, Refused> {
        let greeting = std::env::var("GREETING").unwrap_or_default();
        state.put(&name, &greeting)?;
        Ok(Some(format!("{greeting}, {name}")))
    }

    fn query(state: &State<'_>, name: String) -> Result<Self::Reply, Refused> {
        state.get(&name)
    }
}

fn main() -> std::process::ExitCode {
    conclave_node::main(applications![Greeter])
}
