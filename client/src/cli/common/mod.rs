//! Code shared by all commands: the client's home, the timeout, the format of the output, and how a command ends.

pub(super) mod archive_option;
pub(crate) mod call_text;
pub(crate) mod closed_prefixes;
pub(crate) mod disclosing;
mod failure_kind;
pub(crate) mod file_parts;
pub(crate) mod json_input;
pub(crate) mod listen_address;
pub(crate) mod observer;
pub(crate) mod receipt_file;
pub(crate) mod sealed_for;
pub(crate) mod sealed_values;
pub(crate) mod secret_fields;
mod streams;
pub(crate) mod typed;
pub(crate) mod visibility;

pub(crate) use streams::{
    print_aside, read_file, read_stdin, text_of, while_read, write_out, write_value,
};

use self::failure_kind::Unfinished;
use clap::Args;
use conclave_client_lib::Client;
use conclave_client_lib::text::{insert_bytes, parse_duration};
use conclave_config::ExitCode;
use conclave_config::client_key::{self, KeyAccess};
use conclave_config::home::client_config::{self, ClientHome};
use conclave_config::home::node_config;
use conclave_crypto::SecretKey;
use conclave_protocol::kv::KeyValue;
use conclave_protocol::membership::Genesis;
use parking_lot::Mutex;
use serde_json::{Map, Value};
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use super::common::receipt_file::ReceiptTo;
use super::output::{Failure, Format};

/// The longest wait for the replicas' status. A replica that is up answers within milliseconds.
pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_millis(1500);

/// The heading that puts these flags below a command's own.
const GLOBAL: &str = "Global options";

/// Flags of every command.
#[derive(Debug, Default, Args)]
pub(super) struct Common {
    /// The client's directory, with client.toml and key [default: the current directory, if it is one]
    #[arg(long, env = "CONCLAVE_HOME", global = true, help_heading = GLOBAL, value_name = "DIR")]
    home: Option<PathBuf>,
    /// How long to wait for a reply: 500ms, 10s, 2m [default: client.toml's timeout_ms, or 10s; 1.5s for status, doctor
    /// and evidence list]
    #[arg(long, env = "CONCLAVE_TIMEOUT", global = true, help_heading = GLOBAL, value_parser = parse_timeout, value_name = "DURATION")]
    timeout: Option<Duration>,
    /// The output format
    #[arg(short = 'w', long = "write-out", global = true, help_heading = GLOBAL, value_name = "FORMAT")]
    write_out: Option<Format>,
    /// Whether the arguments contain a `--`. If they do, no value is taken for a mistyped option.
    #[arg(skip)]
    pub(super) separated: bool,
    /// What the message that reports an interrupt has to add.
    #[arg(skip)]
    if_interrupted: OnceLock<Unfinished>,
    /// Words that say that the command's write is final; `None` if the answer is that nothing was written.
    #[arg(skip)]
    written: OnceLock<Option<String>>,
    /// Words that say what the earlier requests of the command have changed.
    #[arg(skip)]
    done: Mutex<Option<String>>,
    /// Further fields for the JSON of a failure.
    #[arg(skip)]
    pub(super) details: OnceLock<Map<String, Value>>,
    /// The home's key, so that a command asks for its passphrase only once.
    #[arg(skip)]
    key: OnceLock<SecretKey>,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => {
            Err("the timeout must be greater than 0; leave it out for the default".to_owned())
        }
        timeout => Ok(timeout),
    }
}

impl Common {
    /// The format that the user chose, or `default`.
    pub(super) fn format(&self, default: Format) -> Format {
        self.write_out.unwrap_or(default)
    }

    /// The timeout from the command line or the environment, if one is given.
    pub(super) fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// Reads and checks the client's home.
    pub(super) fn home(&self) -> Result<ClientHome, Failure> {
        let home = ClientHome::load_with(self.home_path()?, |file| match self.key.get() {
            Some(key) => Ok(key.share()),
            None => client_key::read(file, &KeyAccess::default()),
        })?;
        self.key.get_or_init(|| home.key.share());
        Ok(home)
    }

    /// As [`Self::home`], for a command that only asks for the status, which a replica's key may do too.
    pub(super) fn home_of_client_or_node(&self) -> Result<ClientHome, Failure> {
        match self.node_home() {
            Some(home) => Ok(ClientHome::of_node(home)?),
            None => self.home(),
        }
    }

    /// The home, if it is a node's.
    pub(super) fn node_home(&self) -> Option<&Path> {
        let home = self.given_home().unwrap_or(Path::new("."));
        let has = |name| home.join(name).exists();
        (has(node_config::FILE_NAME) && !has(client_config::FILE_NAME)).then_some(home)
    }

    /// A client of [`Self::home_of_client_or_node`].
    pub(super) fn connect_for_status(&self) -> Result<Client, Failure> {
        Ok(self.patient(Client::connect_without_receipts(self.home_of_client_or_node()?)?))
    }

    /// The directory that the command line or the environment names.
    pub(super) fn given_home(&self) -> Option<&Path> {
        self.home.as_deref()
    }

    /// The directory of the client's home.
    pub(super) fn home_path(&self) -> Result<&Path, Failure> {
        let is_here = || Path::new(client_config::FILE_NAME).exists();
        self.given_home().or_else(|| is_here().then(|| Path::new("."))).ok_or_else(|| {
            Failure::invalid(
                "no client home found; give --home DIR or set CONCLAVE_HOME to a directory with client.toml, such \
                 as one that `conclave init`, `conclave genesis assemble` or `conclave-node testnet` writes",
            )
        })
    }

    /// A client of the home, whose answers have no receipts. Must be called within the runtime.
    pub(super) fn connect(&self) -> Result<Client, Failure> {
        Ok(self.patient(Client::connect_without_receipts(self.home()?)?))
    }

    /// As [`Self::connect`], for a short command, in the session of the last one. A command that writes a receipt opens its own
    /// session, since JavaScript would round the numbers of an inherited one.
    pub(super) fn connect_for(&self, receipt: &ReceiptTo) -> Result<Client, Failure> {
        if receipt.is_wanted() {
            self.connect_with_receipts()
        } else {
            Ok(self.connect()?.with_session_handover())
        }
    }

    /// As [`Self::connect`], with receipts.
    pub(super) fn connect_with_receipts(&self) -> Result<Client, Failure> {
        Ok(self.patient(Client::connect(self.home()?)?))
    }

    /// The client with the timeout of the command line.
    pub(super) fn patient(&self, client: Client) -> Client {
        match self.timeout {
            Some(timeout) => client.with_timeout(timeout),
            None => client,
        }
    }

    /// Adds these words to the message that reports an interrupt. Only the first call has an effect.
    pub(super) fn if_interrupted(&self, words: impl Into<String>) {
        self.if_interrupted.get_or_init(|| Unfinished::Steps(words.into()));
    }

    /// Makes the message that reports an interrupt say that the outcome of the write is unknown.
    pub(super) fn writes(&self) {
        self.if_interrupted.get_or_init(|| Unfinished::Write);
    }

    /// Notes that the command's write is final. If the command fails after that, for example because it cannot print the
    /// result, [`Self::block_on`] adds this to the message, so that nobody takes the write for failed and repeats it.
    pub(super) fn written(&self, height: u64) {
        self.written.get_or_init(|| Some(format!("final at height {height}")));
    }

    /// As [`Self::written`], where the reply names no height.
    pub(super) fn executed(&self) {
        self.written.get_or_init(|| Some("the request is final".to_owned()));
    }

    /// Notes what a command of several requests has changed so far. [`Self::block_on`] puts this before any later failure or
    /// interrupt, whose own words are true only of the last request.
    pub(super) fn has_done(&self, words: String) {
        *self.done.lock() = Some(words);
    }

    /// Notes that the command has written nothing, so that an interrupt does not call the outcome unknown.
    pub(super) fn wrote_nothing(&self) {
        self.written.get_or_init(|| None);
    }

    /// Runs a command to its end, or until the user interrupts it.
    pub(super) fn block_on(
        &self,
        command: impl Future<Output = Result<ExitCode, Failure>>,
    ) -> Result<ExitCode, Failure> {
        let interrupted = || {
            let words = self.if_interrupted.get().filter(|_| self.written.get().is_none());
            let words = words.map(|it| format!("; {}", it.words()));
            let message = format!("interrupted{}", words.unwrap_or_default());
            Failure::new(ExitCode::Interrupted, message)
        };
        let ended = self.until_interrupted(command);
        let ended = ended.and_then(|ended| ended.ok_or_else(interrupted));
        ended.map_err(|failure| {
            let message = match (self.written.get(), &*self.done.lock()) {
                (Some(Some(words)), _) => format!("{words}, but {}", failure.message),
                (_, Some(words)) => format!("{words}; then: {}", failure.message),
                (Some(None) | None, None) => failure.message,
            };
            Failure { message, ..failure }
        })
    }

    /// As [`Self::block_on`], for a command that has no end of its own: an interrupt is its normal end, with exit code 0.
    pub(super) fn serve(
        &self,
        command: impl Future<Output = Result<ExitCode, Failure>>,
    ) -> Result<ExitCode, Failure> {
        Ok(self.until_interrupted(command)?.unwrap_or(ExitCode::Ok))
    }

    /// Runs a command and returns its exit code, or `None` if the user interrupted it.
    fn until_interrupted(
        &self,
        command: impl Future<Output = Result<ExitCode, Failure>>,
    ) -> Result<Option<ExitCode>, Failure> {
        let runtime = runtime()?;
        let ended = runtime.block_on(async {
            tokio::select! {
                // Polls `interrupted` first, so that signals are watched for before the command begins.
                biased;
                watched = interrupted() => watched.map(|()| None),
                ended = command => ended.map(Some),
            }
        });
        // Do not wait for a thread that still reads stdin: the process has to end.
        runtime.shutdown_background();
        ended
    }
}

/// Returns an error if the cluster has no receipts and no evidence, because its replicas are trusted not to lie and
/// sign neither. `what` says in the message which of the two was wanted.
pub(super) fn require_proofs(genesis: &Genesis, what: &str) -> Result<(), Failure> {
    conclave_verdict::require_proofs(genesis, what).map_err(Failure::invalid)
}

/// The runtime of a command, which has one thread.
pub(super) fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::new(ExitCode::Io, format!("cannot start: {error}")))
}

/// Waits for the next SIGINT or SIGTERM.
pub(super) async fn interrupted() -> Result<(), Failure> {
    conclave_system::signals::Interrupts::catch().map_err(uncaught)?.next().await;
    Ok(())
}

/// The failure of a command that cannot catch a signal.
pub(super) fn uncaught(error: std::io::Error) -> Failure {
    Failure::new(ExitCode::Io, format!("cannot watch for signals: {error}"))
}

/// Runs work that may block for long, such as opening a named pipe, on a thread of its own. On the thread of the
/// command it would keep interrupts from being noticed.
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Failure::new(ExitCode::Error, format!("a thread failed: {error}")))?
}

/// Awaits `answer` and closes the client, even after an error, so that the replicas need not wait for their idle
/// timeout.
pub(super) async fn closing<T, E: Into<Failure>>(
    client: &Client,
    answer: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    let answer = answer.await.map_err(E::into);
    client.close().await;
    answer.map_err(|mut failure| {
        // A watch or a lock only learns that its client has stopped.
        let loss = client.ledger_went_back().map(ToString::to_string);
        if let Some(loss) = loss.filter(|loss| !failure.message.contains(loss)) {
            failure.message = format!("{}; {loss}", failure.message);
        }
        failure
    })
}

/// An entry as `get -w json` shows it.
pub(super) fn entry_json(entry: &KeyValue) -> Map<String, Value> {
    let mut object = Map::new();
    insert_bytes(&mut object, "key", &entry.key);
    insert_bytes(&mut object, "value", &entry.value);
    object.insert("create_revision".into(), entry.create_revision.0.into());
    object.insert("mod_revision".into(), entry.mod_revision.0.into());
    object.insert("version".into(), entry.version.into());
    object
}

/// The JSON answer to a read of one key. Both an absent key and one whose value is not text lack a `value`; the field
/// `found` tells them apart.
pub(super) fn found_json(key: &[u8], found: Option<&KeyValue>) -> Map<String, Value> {
    let mut object = found.map_or_else(Map::new, entry_json);
    if found.is_none() {
        insert_bytes(&mut object, "key", key);
        object.insert("value".into(), Value::Null);
    }
    object.insert("found".into(), found.is_some().into());
    object
}

/// The columns of [`entry_row`].
pub(super) const ENTRY_HEADER: [&str; 5] = ["key", "value", "created", "modified", "version"];

/// An entry as a row of a table.
pub(super) fn entry_row(entry: &KeyValue) -> [String; 5] {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    [
        text(&entry.key),
        text(&entry.value),
        entry.create_revision.to_string(),
        entry.mod_revision.to_string(),
        entry.version.to_string(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_says_what_the_earlier_requests_have_done() {
        let common = Common::default();
        let failed = common.block_on(async {
            common.has_done("keys deleted so far: 2,000".to_owned());
            Err(Failure::new(ExitCode::Refused, "the cluster refused"))
        });
        assert_eq!(
            failed.unwrap_err().message,
            "keys deleted so far: 2,000; then: the cluster refused"
        );
    }

    #[test]
    fn a_page_that_fails_with_the_exit_code_of_an_interrupt_reports_the_failure() {
        let common = Common::default();
        let late =
            || async { Err(Failure::new(ExitCode::Interrupted, "waited 60 s for a primary")) };
        let told = common.serve(late()).unwrap_err();
        assert_eq!(
            (told.code, &*told.message),
            (ExitCode::Interrupted, "waited 60 s for a primary")
        );
        assert_eq!(common.serve(async { Ok(ExitCode::Ok) }).unwrap(), ExitCode::Ok);
    }
}
