//! A PostgreSQL server of a test's own, for `conclave mirror`.

use crate::shell::Shell;
use crate::{CommandOutcome, Running, command, skipped, wait};
use conclave_client::text::from_base64;
use data_encoding::HEXLOWER;
use serde_json::Value;
use std::path::Path;
use tempfile::TempDir;

/// A server that ends when it is dropped, or with the thread that has started it.
pub struct Postgres {
    server: Option<Running>,
    directory: TempDir,
}

impl Postgres {
    /// Starts a server that listens on a Unix socket. Where none is installed, reports that the test is skipped.
    #[must_use]
    pub fn start() -> Option<Self> {
        let mut postgres = Self {
            server: None,
            directory: TempDir::with_prefix("conclave-postgres-").expect("a directory"),
        };
        if postgres.shell().attempt("command -v initdb || ls /usr/lib/postgresql/*/bin/initdb").code
            != 0
        {
            skipped("a mirror", "there is no PostgreSQL (Debian: postgresql)");
            return None;
        }
        postgres.restart("");
        Some(postgres)
    }

    /// Stops the server without a checkpoint, and starts it with these options.
    pub fn restart(&mut self, options: &str) {
        self.crash();
        let shell = self.shell();
        std::fs::write(shell.path("run"), include_str!("../postgres")).expect("our own directory");
        self.server =
            Some(shell.spawn(
                &format!("setpriv --pdeathsig KILL bash run . {options}"),
                shell.path("out"),
            ));
        self.until("SELECT 1", "1");
    }

    /// A shell in the server's directory.
    #[must_use]
    pub fn shell(&self) -> Shell {
        Shell::new(self.directory.path().into(), "")
    }

    /// The URL of its database.
    #[must_use]
    pub fn url(&self) -> String {
        format!("postgresql://analyst@:5432/postgres?host={}", self.directory.path().display())
    }

    /// Runs statements, and returns the rows with `|` between their columns.
    #[track_caller]
    pub fn sql(&self, statements: &str) -> String {
        self.attempt(statements).succeeds().stdout.trim().to_owned()
    }

    /// Waits until a query has this result.
    pub fn until(&self, query: &str, expected: &str) {
        wait::until(query, || {
            let CommandOutcome { stdout, stderr, .. } = self.attempt(query);
            if stdout.trim() == expected { Ok(()) } else { Err(stdout + &stderr) }
        });
    }

    /// Compares a mirror's table with the JSON lines that `export` returns for the table's revision. Returns the number of rows.
    ///
    /// # Errors
    /// The first difference.
    pub fn compare(
        &self,
        table: &str,
        export: impl FnOnce(&str) -> String,
    ) -> Result<usize, String> {
        let snapshot = self.sql(&format!(
            "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT revision FROM {table}_mirror;
            SELECT encode(coalesce(key_bytes, convert_to(key, 'UTF8')), 'hex'), version, revision,
                encode(coalesce(value_bytes, convert_to(value_text, 'UTF8')), 'hex'), value FROM {table} ORDER BY 1"
        ));
        let mut rows = snapshot.lines();
        let revision = rows.next().expect("a revision");
        let exported = export(revision);
        for line in exported.lines() {
            let (entry, row): (Value, _) =
                (line.parse().expect("JSON"), rows.next().unwrap_or_default());
            let start = format!(
                "{}|{}|{}|",
                HEXLOWER.encode(&bytes(&entry, "key")),
                entry["version"],
                entry["revision"]
            );
            let is_equal = match row.strip_prefix(&start).and_then(|rest| rest.split_once('|')) {
                Some(("", json)) if !json.is_empty() => {
                    serde_json::from_slice(&bytes(&entry, "value")).ok()
                        == Some(json.parse::<Value>().expect("JSON"))
                }
                // JSON that had to change is also there as text.
                Some((hex, _)) => hex == HEXLOWER.encode(&bytes(&entry, "value")),
                None => false,
            };
            if !is_equal {
                return Err(format!(
                    "at revision {revision} the ledger has {line:.300}, and the table {row:.300}"
                ));
            }
        }
        rows.next().map_or(Ok(exported.lines().count()), |row| {
            Err(format!("at revision {revision} only the table has {row:.300}"))
        })
    }

    fn attempt(&self, statements: &str) -> CommandOutcome {
        command::run(Path::new("psql"), ["-XqAt", "-d", &self.url(), "-c", statements])
    }

    fn crash(&mut self) {
        self.server = None;
        let lock = self.directory.path().join("data/postmaster.pid");
        // This also runs during a panic. A server that stays makes the next start fail.
        let _ =
            wait::within(
                wait::DEADLINE,
                || if lock.exists() { Err(String::new()) } else { Ok(()) },
            );
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.crash();
    }
}

fn bytes(entry: &Value, field: &str) -> Vec<u8> {
    entry[field]
        .as_str()
        .map(Into::into)
        .or_else(|| from_base64(entry[format!("{field}_base64")].as_str()?))
        .expect("text or base64")
}
