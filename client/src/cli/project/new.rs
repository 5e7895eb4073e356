//! Writes a new project. It gets its own copy of `conclave_application`, so that every owner builds the same bytes from
//! the project's directory alone.

use conclave_application::host::is_valid_name;
use conclave_client_lib::text::shown;
use conclave_config::bounded;
use std::fs;
use std::path::{Path, PathBuf};

use super::toolchain::Toolchain;
use crate::cli::output::{Failure, note};

/// Pairs each path with the content of that file of `conclave_application`.
macro_rules! library {
    ($($path:literal)*) => { &[$(($path, include_str!(concat!("../../../../application/", $path)))),*] };
}

const LIBRARY: &[(&str, &str)] = library! {
    "Cargo.toml" "guest/Cargo.toml" "guest/src/lib.rs" "src/forms.rs" "src/fuel.rs" "src/guest.rs" "src/host.rs"
    "src/interface.rs" "src/invocation.rs" "src/lib.rs" "src/sample.rs" "src/sandbox/mod.rs" "src/state/imported.rs"
    "src/state/metered.rs" "src/state/mod.rs" "src/native.rs" "src/rows.rs" "src/tests.rs" "guest/src/allocator.rs"
    "src/crypto.rs" "src/envelope.rs" "src/sandbox/memory.rs" "src/sandbox/process.rs" "src/table/mod.rs"
    "src/table/page.rs" "src/table/reindexing.rs" "src/table/tests.rs" "src/table/trial.rs" "src/declaration.rs"
    "src/sandbox/secrets.rs"
};

const TEMPLATE: &[(&str, &str)] = &[
    ("Cargo.toml", include_str!("template/manifest.toml")),
    ("src/lib.rs", include_str!("template/lib.rs")),
    ("src/main.rs", "conclave_application::module!(rules::Escrow);\n"),
    ("dev/setup.json", "{\"acme\": 100, \"globex\": 100, \"initech\": 100, \"umbrella\": 100}\n"),
    ("dev/upgrade.json", "{}\n"),
    (".gitignore", "/target\n"),
    // A checkout that changes the ends of lines would build other bytes.
    (".gitattributes", "* -text\n"),
];

pub(super) fn create(name: &str) -> Result<(), Failure> {
    if !is_valid_name(name) {
        let name = shown(name, 80);
        return Err(Failure::invalid(format!(
            "{name} is not a valid name of an application: use at most 64 of a-z, 0-9, - and _"
        )));
    }
    let root = Path::new(name);
    if root.exists() {
        return Err(Failure::invalid(format!(
            "{name} exists already; choose another name or directory"
        )));
    }
    // Without Rust there is nothing to pin, and `build` says that it is missing.
    let rust = Toolchain::default_in(Path::new(".")).release();
    let pin =
        rust.map_or_else(|_| "# rust = \"1.95.0\"".to_owned(), |it| format!("rust = \"{it}\""));
    for (path, text) in TEMPLATE {
        let text = text.replace("@NAME@", name).replace("@RELEASE@", env!("CARGO_PKG_VERSION"));
        write(&root.join(path), &text.replace("# @PIN@", &pin))?;
    }
    LIBRARY.iter().try_for_each(|(path, text)| write(&root.join("conclave").join(path), text))?;
    let next = if conclave_system::process::HAS_REPLICAS { "next" } else { "next, under WSL 2" };
    note(&format!(
        "the rules and their test are in {name}/src/lib.rs; {next}: conclave application dev {name}"
    ));
    Ok(())
}

/// The first file of a project's copy of the library that differs from this program's.
pub(super) fn altered_library_file(project: &Path) -> Option<PathBuf> {
    let copy = Some(project.join("conclave")).filter(|copy| copy.is_dir())?;
    let mut files = LIBRARY.iter().map(|(path, text)| (copy.join(path), text));
    files
        .find(|(file, text)| {
            !bounded::read_file(file, text.len() as u64).is_ok_and(|bytes| bytes == text.as_bytes())
        })
        .map(|(file, _)| file)
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let written =
        path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, text));
    written.map_err(|error| Failure::file("write", path, &error))
}
