//! Runs cargo with the flags that make a module cheap to start, and the same on every machine.

use conclave_config::ExitCode;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::new::altered_library_file;
use crate::cli::governance::module_file;
use crate::cli::output::{Failure, Format, note, print, print_json};

const TARGET: &str = "wasm32-unknown-unknown";

/// Each call pays for the pages of the stack, of which Rust would take sixteen.
const STACK_BYTES: usize = 64 << 10;

pub(super) fn build(project: &Path, format: Format) -> Result<(), Failure> {
    if !project.join("Cargo.toml").is_file() {
        let project = project.display();
        return Err(Failure::invalid(format!(
            "{project} has no Cargo.toml; `conclave application new` makes a project"
        )));
    }
    if let Some(file) = altered_library_file(project) {
        note(&format!(
            "{} is not that of this release of Conclave; review it as part of the rules",
            file.display()
        ));
    }
    // Cargo would trust the files in a `target` that came with the project.
    let directory = tempfile::tempdir()
        .map_err(|error| Failure::file("write", &std::env::temp_dir(), &error))?;
    let built = compile(project, directory.path())?;
    let bytes = fs::read(&built).map_err(|error| Failure::file("read", &built, &error))?;
    module_file::load("", 0, &bytes)?;
    let name = built.file_name().unwrap_or_default().to_string_lossy();
    let (file, digest) =
        (name.strip_prefix("module-").unwrap_or(&name), conclave_module::digest(&bytes));
    fs::write(file, &bytes).map_err(|error| Failure::file("write", Path::new(file), &error))?;
    let compiler = output(tool("rustc", project).arg("--version"))?;
    if format == Format::Json {
        return print_json(
            &json!({"file": file, "sha256": digest, "bytes": bytes.len(), "compiler": compiler}),
        );
    }
    note(&format!("the other owners get the same module from this project with {compiler}"));
    print(format!("{digest}  {file}\n").as_bytes())
}

/// Returns the path of the module in `directory`.
fn compile(project: &Path, directory: &Path) -> Result<PathBuf, Failure> {
    let libraries =
        output(tool("rustc", project).args(["--print", "target-libdir", "--target", TARGET]))?;
    if !Path::new(&libraries).is_dir() {
        let message = format!("Rust lacks its WebAssembly target; run: rustup target add {TARGET}");
        return Err(Failure::new(ExitCode::Error, message));
    }
    let mut flags = vec![format!("-Clink-arg=-zstack-size={STACK_BYTES}")];
    flags.extend(neutral_paths(project)?);
    let mut cargo = tool("cargo", project);
    cargo.args([
        "build",
        "--release",
        "--target",
        TARGET,
        "--message-format=json-render-diagnostics",
    ]);
    cargo.env("CARGO_TARGET_DIR", directory).env("CARGO_BUILD_BUILD_DIR", directory);
    let messages = output(
        cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f")).env("CARGO_INCREMENTAL", "0"),
    )?;
    let program = |line| {
        Some(PathBuf::from(serde_json::from_str::<Value>(line).ok()?["executable"].as_str()?))
    };
    let [module] =
        Vec::from_iter(messages.lines().filter_map(program)).try_into().map_err(|_| {
            Failure::invalid("the project needs exactly one program, whose main.rs uses `module!`")
        })?;
    Ok(module)
}

/// Flags that keep this machine's directories out of the messages of panics.
fn neutral_paths(project: &Path) -> Result<Vec<String>, Failure> {
    let metadata = output(tool("cargo", project).args([
        "metadata",
        "--format-version=1",
        "--filter-platform",
        TARGET,
    ]))?;
    let metadata: Value = serde_json::from_str(&metadata).unwrap_or_default();
    let remap = |package: &Value| {
        let directory = Path::new(package["manifest_path"].as_str()?).parent()?.display();
        Some(format!("--remap-path-prefix={directory}={}", package["name"].as_str()?))
    };
    let fetched =
        metadata["packages"].as_array().into_iter().flatten().filter(|it| !it["source"].is_null());
    // Where the sources of the standard library are installed, rustc names them by their real paths.
    let root = output(tool("rustc", project).args(["--print", "sysroot"]))?;
    let version = output(tool("rustc", project).arg("-vV"))?;
    let commit = version.lines().find_map(|line| line.strip_prefix("commit-hash: "));
    let standard = commit
        .map(|commit| format!("--remap-path-prefix={root}/lib/rustlib/src/rust=/rustc/{commit}"));
    Ok(fetched.filter_map(remap).chain(standard).collect())
}

fn tool(name: &str, project: &Path) -> Command {
    let mut command = Command::new(name);
    command.current_dir(project).stderr(Stdio::inherit());
    command
}

fn output(command: &mut Command) -> Result<String, Failure> {
    let name = command.get_program().display().to_string();
    let message = match command.output() {
        Ok(output) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }
        Ok(_) => format!("{name} failed, so no module was written"),
        Err(error) => format!("cannot run {name}: {error}; install Rust from https://rustup.rs"),
    };
    Err(Failure::new(ExitCode::Error, message))
}
