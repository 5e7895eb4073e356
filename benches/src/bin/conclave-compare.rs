//! The program behind `make compare`; everything it does is in [`conclave_benches::compare`].

fn main() -> std::process::ExitCode {
    conclave_benches::compare::main()
}
