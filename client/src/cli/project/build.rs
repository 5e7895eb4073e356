//! Runs cargo with the flags that make a module cheap to start, and the same on every machine.

use conclave_config::{ExitCode, bounded};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use super::cache::Cache;
use super::host;
use super::new::altered_library_file;
use super::toolchain::{TARGET, Toolchain, output};
use crate::cli::governance::module_file;
use crate::cli::output::{Failure, Format, note, print, print_json};

/// The most bytes of a source file, or of a module as its compiler leaves it, with debugging information.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Each call pays for the pages of the stack, of which Rust would take sixteen.
const STACK_BYTES: usize = 64 << 10;

/// A module that was just compiled.
struct Built {
    file: String,
    bytes: Vec<u8>,
    compiler: String,
}

/// Builds the module that a compiler on `host` gives.
pub(super) fn build(project: &Path, host: &str, format: Format) -> Result<(), Failure> {
    if let Some(file) = altered_library_file(project) {
        note(&format!(
            "{} is not that of this release of Conclave; review it as part of the rules",
            file.display()
        ));
    }
    let cargo = Cargo::of(project)?;
    let is_reproducible = !host::is_windows(&cargo.host);
    if !is_reproducible {
        note(
            "Rust on Windows gives another module than elsewhere, so build it under WSL 2 for a vote",
        );
    }
    let Built { file, bytes, compiler } = compile(cargo, host, false)?;
    module_file::load("", 0, &bytes)?;
    let digest = conclave_module::digest(&bytes);
    fs::write(&file, &bytes).map_err(|error| Failure::file("write", Path::new(&file), &error))?;
    if format == Format::Json {
        return print_json(
            &json!({"file": file, "sha256": digest, "bytes": bytes.len(), "compiler": compiler}),
        );
    }
    if is_reproducible {
        let option =
            if host == host::COMMON { String::new() } else { format!(" and --as-built-on {host}") };
        note(&format!(
            "the other owners get the same module from this project with {compiler}{option}"
        ));
    }
    print(format!("{digest}  {file}\n").as_bytes())
}

/// Runs a module for the tests of a project, until they end.
pub(super) fn serve_sandbox(name: &str, version: u32, path: &Path) -> Result<(), Failure> {
    let bytes = if path.is_dir() {
        compile(Cargo::of(path)?, host::COMMON, true)?.bytes
    } else {
        read(path)?
    };
    let module = module_file::load(name, version, &bytes)?;
    conclave_application::process::serve(&module, io::stdin().lock(), io::stdout().lock()).map_err(
        |error| Failure::new(ExitCode::Error, format!("cannot serve the sandbox: {error}")),
    )
}

/// Runs cargo for a project's module.
pub(super) struct Cargo<'a> {
    rust: Toolchain<'a>,
    packages: Vec<Value>,
    flags: Vec<String>,
    /// The host on which the compiler runs.
    host: String,
    wrapper: Option<PathBuf>,
}

impl<'a> Cargo<'a> {
    pub(super) fn of(project: &'a Path) -> Result<Self, Failure> {
        if !project.join("Cargo.toml").is_file() {
            let project = project.display();
            return Err(Failure::invalid(format!(
                "{project} has no Cargo.toml; `conclave application new` makes a project"
            )));
        }
        let rust = Toolchain::of(project)?;
        let libraries =
            output(rust.tool("rustc").args(["--print", "target-libdir", "--target", TARGET]))?;
        if !Path::new(&libraries).is_dir() {
            let message =
                format!("Rust lacks its WebAssembly target; run: rustup target add {TARGET}");
            return Err(Failure::new(ExitCode::Error, message));
        }
        let metadata = rust.metadata(&["--filter-platform", TARGET])?;
        let packages = metadata["packages"].as_array().cloned().unwrap_or_default();
        let mut flags = vec![format!("-Clink-arg=-zstack-size={STACK_BYTES}")];
        flags.extend(neutral_paths(&rust, &packages)?);
        Ok(Self { host: host::of(&rust)?, rust, packages, flags, wrapper: None })
    }

    /// The command that builds in this directory, and prints the messages for [`module_in`].
    pub(super) fn build(&self, directory: &Path) -> Command {
        let mut cargo = self.command("build", directory);
        cargo.arg("--message-format=json-render-diagnostics");
        cargo
    }

    fn command(&self, name: &str, directory: &Path) -> Command {
        let mut cargo = self.rust.tool("cargo");
        cargo.args([name, "--release", "--target", TARGET]);
        cargo.env("CARGO_TARGET_DIR", directory).env("CARGO_BUILD_BUILD_DIR", directory);
        cargo.env("CARGO_ENCODED_RUSTFLAGS", self.flags.join("\x1f")).env("CARGO_INCREMENTAL", "0");
        cargo.envs(self.wrapper.iter().map(|it| ("RUSTC_WRAPPER", it)));
        cargo
    }
}

fn compile(mut cargo: Cargo<'_>, host: &str, is_quiet: bool) -> Result<Built, Failure> {
    let cache = Cache::open()?;
    if cargo.host != host && !host::is_windows(&cargo.host) {
        cargo.wrapper = Some(host::write_wrapper(cache.path(), host)?);
    }
    // Cargo judges a project's files by their times, which an archive can set. Only the packages that it has fetched never change.
    let home = env::var_os("CARGO_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(env::home_dir()?.join(".cargo")));
    let is_fetched = |it: &Value| {
        directory_of(it).zip(home.as_ref()).is_some_and(|(it, home)| it.starts_with(home))
    };
    let is_own = |it: &&Value| it["source"].is_null() || !is_fetched(it);
    let own = cargo.packages.iter().filter(is_own).filter_map(|it| it["name"].as_str());
    output(
        cargo
            .command("clean", cache.path())
            .arg("--quiet")
            .args(own.flat_map(|name| ["--package", name])),
    )?;
    let module =
        module_in(&output(cargo.build(cache.path()).args(is_quiet.then_some("--quiet")))?)?;
    let name = module.file_name().unwrap_or_default().to_string_lossy();
    let file = name.strip_prefix("module-").unwrap_or(&name).to_owned();
    Ok(Built {
        file,
        bytes: read(&module)?,
        compiler: output(cargo.rust.tool("rustc").arg("--version"))?,
    })
}

/// The module's file, as cargo's messages name it.
pub(super) fn module_in(messages: &str) -> Result<PathBuf, Failure> {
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
fn neutral_paths(rust: &Toolchain<'_>, packages: &[Value]) -> Result<Vec<String>, Failure> {
    let remap = |package: &Value| {
        let directory = directory_of(package)?.display();
        Some(format!("--remap-path-prefix={directory}={}", package["name"].as_str()?))
    };
    let fetched = packages.iter().filter(|it| !it["source"].is_null());
    // Where the sources of the standard library are installed, rustc names them by their real paths.
    let root = output(rust.tool("rustc").args(["--print", "sysroot"]))?;
    let version = output(rust.tool("rustc").arg("-vV"))?;
    let commit = version.lines().find_map(|line| line.strip_prefix("commit-hash: "));
    let standard = commit
        .map(|commit| format!("--remap-path-prefix={root}/lib/rustlib/src/rust=/rustc/{commit}"));
    Ok(fetched.filter_map(remap).chain(standard).collect())
}

fn directory_of(package: &Value) -> Option<&Path> {
    Path::new(package["manifest_path"].as_str()?).parent()
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    bounded::read_file(path, FILE_BYTES_MAX).map_err(|error| Failure::file("read", path, &error))
}
