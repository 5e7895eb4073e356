//! A project's files, and their compiler.

use conclave_config::ExitCode;
use conclave_system::process::{Signal, send, start_group};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use crate::cli::common::run_blocking;
use crate::cli::output::Failure;
use crate::cli::project::build::{Cargo, module_in, read};

/// The time between two looks at the files. Unlike notifications, that also works on shared folders.
const POLL: Duration = Duration::from_millis(150);

const EXTENSIONS: [&str; 4] = ["rs", "toml", "ts", "json"];
const IGNORED: [&str; 2] = ["target", "node_modules"];

const ASC: &str = "node_modules/.bin/asc";
const ASC_CONFIGURATION: &str = "node_modules/conclave-application/asconfig.json";

/// The time and the length of each source file.
type Stamps = BTreeMap<PathBuf, (Option<SystemTime>, u64)>;

/// A project in Rust or AssemblyScript.
pub(super) struct ProjectSource {
    directory: PathBuf,
    /// The file that the compiler of AssemblyScript writes; `None` for Rust.
    asc_output: Option<PathBuf>,
    built: Option<Stamps>,
}

/// A compiler and its children, which end when this is dropped.
struct Group(Option<u32>);

impl ProjectSource {
    pub(super) fn open(project: &Path, scratch: &Path) -> Result<Self, Failure> {
        let directory =
            project.canonicalize().map_err(|error| Failure::file("read", project, &error))?;
        let has = |name| directory.join(name).exists();
        let asc_output = if has("Cargo.toml") {
            None
        } else if has(ASC) && has(ASC_CONFIGURATION) {
            Some(scratch.join("module.wasm"))
        } else {
            return Err(Failure::invalid(format!(
                "{} has neither a Cargo.toml nor the installed packages assemblyscript and conclave-application; `conclave application new` \
                 makes a project",
                project.display()
            )));
        };
        Ok(Self { directory, asc_output, built: None })
    }

    /// Waits until the files differ from those of the last build, and an editor has finished saving them.
    pub(super) async fn changed(&mut self) {
        let mut seen = None;
        loop {
            let now = Some(stamps(&self.directory));
            if now == seen && now != self.built {
                self.built = now;
                return;
            }
            seen = now;
            tokio::time::sleep(POLL).await;
        }
    }

    /// Returns the module. The compiler's messages go to standard error.
    pub(super) async fn build(&self) -> Result<Vec<u8>, Failure> {
        let directory = self.directory.clone();
        let Some(output) = &self.asc_output else {
            // The project is the user's own, so unlike `application build` this trusts its `target`.
            let cargo = run_blocking(move || {
                Ok(Cargo::of(&directory)?.build(&directory.join("target/dev")))
            });
            return read(&module_in(&compile(cargo.await?).await?)?);
        };
        let mut asc = Command::new(directory.join(ASC));
        asc.current_dir(directory)
            .arg(self.entry()?)
            .args(["--config", ASC_CONFIGURATION, "-o"])
            .arg(output);
        compile(asc).await?;
        read(output)
    }

    /// The file of AssemblyScript that exports `run`.
    fn entry(&self) -> Result<&Path, Failure> {
        let is_entry = |bytes: Vec<u8>| {
            str::from_utf8(&bytes)
                .is_ok_and(|it| it.contains("export function run") && it.contains("i32"))
        };
        let scripts = self
            .built
            .iter()
            .flat_map(Stamps::keys)
            .filter(|it| it.extension() == Some("ts".as_ref()));
        match Vec::from_iter(scripts.filter(|it| read(it).is_ok_and(is_entry)))[..] {
            [entry] => Ok(entry.strip_prefix(&self.directory).unwrap_or(entry)),
            _ => Err(Failure::invalid(
                "the project needs exactly one .ts file with `export function run(kind: i32)`",
            )),
        }
    }
}

/// Returns the compiler's standard output.
async fn compile(mut command: Command) -> Result<String, Failure> {
    let child = start_group(command.stdin(Stdio::null()).stdout(Stdio::piped()));
    let child =
        child.map_err(|error| Failure::file("run", command.get_program().as_ref(), &error))?;
    let mut group = Group(Some(child.id()));
    let output = run_blocking(|| Ok(child.wait_with_output())).await?;
    group.0 = None;
    let output = output
        .ok()
        .filter(|it| it.status.success())
        .ok_or_else(|| Failure::new(ExitCode::Error, "the build failed"))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

impl Drop for Group {
    fn drop(&mut self) {
        // This fails only if all of them have ended.
        let _ = self.0.map(|leader| send(leader, Signal::KillGroup));
    }
}

/// Leaves out hidden files, and does not follow links to directories, which may form a loop.
fn stamps(directory: &Path) -> Stamps {
    let mut found = Stamps::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let (name, path) = (entry.file_name(), entry.path());
        if name.as_encoded_bytes().starts_with(b".") || IGNORED.iter().any(|it| name == *it) {
            continue;
        }
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            found.extend(stamps(&path));
        } else if EXTENSIONS.iter().any(|it| path.extension() == Some(it.as_ref()))
            && let Ok(file) = path.metadata()
        {
            found.insert(path, (file.modified().ok(), file.len()));
        }
    }
    found
}
