//! `conclave watch`: prints the changes of keys as they happen, and runs a command for each, as `etcdctl watch` does.

use clap::Args;
use conclave_client_core::watch::WatchOptions;
use conclave_client_lib::sealing::Protection;
use conclave_client_lib::text::{insert_bytes, one_line};
use conclave_client_lib::{Changes, Client, WatchError, Watcher};
use conclave_config::ExitCode;
use conclave_protocol::kv::call::{Entry, Event, EventKind, KeyRange, Revision};
use serde_json::{Map, Value, json};
use std::ffi::OsString;
use std::io::{self, Seek as _, Write as _};
use std::process::Command;
use std::sync::Arc;

use super::interrupts::Interrupts;
use super::job::{Job, Options};
use crate::cli::common::sealed_values::{self, visible};
use crate::cli::common::typed::Typed;
use crate::cli::common::{Common, closing, print_aside, runtime, while_read};
use crate::cli::output::{Failure, Format, json_line};

/// The longest value of an environment variable, bytes. Linux starts no program with one of 128 KiB.
const VARIABLE_BYTES_MAX: usize = 100_000;

/// Arguments of `watch`.
#[derive(Debug, Args)]
#[command(after_help = "\
Runs until it is interrupted, and waits while the cluster cannot be reached.

CMD runs once for each event, with the value on its standard input. As with etcdctl, its environment has \
ETCD_WATCH_REVISION and, in double quotes, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE. If CMD fails, the \
watch ends.")]
pub(crate) struct Watch {
    /// The key
    key: OsString,
    /// Watches all keys from KEY up to this one, which is not watched; a zero byte means no end
    #[arg(conflicts_with = "prefix")]
    end: Option<OsString>,
    /// All keys that start with KEY
    #[arg(long)]
    prefix: bool,
    /// Begins with the changes of this revision; 0 begins after the current one
    #[arg(long, value_name = "N", default_value_t = 0)]
    rev: u64,
    /// Also prints the key and value that each event replaced
    #[arg(long)]
    prev_kv: bool,
    /// Prints the revision that the watch has reached after five seconds without an event
    #[arg(long)]
    progress_notify: bool,
    #[command(flatten)]
    typed: Typed,
    /// A command to run for each event
    #[arg(last = true, value_name = "CMD")]
    command: Vec<OsString>,
}

impl Watch {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        Job::check(&self.command)?;
        let options = WatchOptions {
            range: self.range()?,
            start: Some(Revision(self.rev)),
            prev_kv: self.prev_kv,
            progress_notify: self.progress_notify,
        };
        let runtime = runtime()?;
        let ended = runtime.block_on(async {
            let (interrupts, client) = (Interrupts::new()?, common.connect()?);
            let format = common.format(Format::Simple);
            closing(&client, self.follow(&client, options, format, interrupts)).await
        });
        // A thread may still wait for the reader of the output.
        runtime.shutdown_background();
        ended.map(|()| ExitCode::Ok)
    }

    fn range(&self) -> Result<KeyRange, Failure> {
        let from = self.typed.key(&self.key)?;
        let range = match self.end.as_ref().map(|end| self.typed.key(end)).transpose()? {
            Some(end) if end == [0] => KeyRange { from, to: None },
            Some(end) if !end.is_empty() => KeyRange { from, to: Some(end) },
            Some(_) | None if self.prefix => KeyRange::prefix(from),
            Some(_) | None if from.is_empty() => {
                return Err(Failure::invalid("the key is empty; add --prefix to watch all keys"));
            }
            Some(_) | None => KeyRange::key(from),
        };
        if range.is_empty() {
            return Err(Failure::invalid("END has to sort after KEY"));
        }
        Ok(range)
    }

    /// Returns when the watch fails or is interrupted, or the reader of the output has gone.
    async fn follow(
        &self,
        client: &Client,
        options: WatchOptions,
        format: Format,
        mut interrupts: Interrupts,
    ) -> Result<(), Failure> {
        let Some(watcher) = interrupts.until_next(client.watch(options)).await else {
            return Ok(());
        };
        let mut watcher = watcher?;
        loop {
            let printed =
                interrupts.until_next(self.print_next(client, &mut watcher, format)).await;
            let Some(events) = printed.transpose()?.flatten() else { return Ok(()) };
            for event in events {
                run_for(&self.command, &event, &mut interrupts).await?;
                if interrupts.last().is_some() {
                    return Ok(());
                }
            }
        }
    }

    /// Prints the next events and returns them; `None` if the reader of the output has gone.
    async fn print_next(
        &self,
        client: &Client,
        watcher: &mut Watcher,
        format: Format,
    ) -> Result<Option<Vec<Arc<Event>>>, Failure> {
        let Some(next) = while_read(watcher.next()).await else { return Ok(None) };
        match next {
            Ok(Changes { revision, events }) => {
                Ok(print_aside(self.text(client, revision, &events, format))
                    .await?
                    .then_some(events))
            }
            Err(error @ WatchError::Compacted(_)) => {
                Err(Failure::new(ExitCode::Refused, error.to_string()))
            }
            Err(error @ WatchError::Stopped) => {
                // Its failure tells why the replicas reject this client.
                client.barrier().await?;
                Err(Failure::new(ExitCode::Error, error.to_string()))
            }
        }
    }

    fn text(
        &self,
        client: &Client,
        revision: Revision,
        events: &[Arc<Event>],
        format: Format,
    ) -> Vec<u8> {
        let show = |event: &Arc<Event>| {
            let previous = event.previous.as_ref().filter(|_| self.prev_kv);
            match format {
                Format::Json => json_line(&event_json(client, event, previous)),
                Format::Simple | Format::Table => event_lines(client, event, previous),
            }
        };
        if !events.is_empty() {
            events.iter().flat_map(show).collect()
        } else if format == Format::Json {
            json_line(&json!({"type": "progress", "revision": revision}))
        } else {
            format!("progress notify: {revision}\n").into_bytes()
        }
    }
}

fn kind(event: &Event) -> &'static str {
    match event.kind {
        EventKind::Put => "PUT",
        EventKind::Delete => "DELETE",
    }
}

/// A deleted key has the version 0, and no value.
fn protection(
    client: &Client,
    Entry { key, value, mod_revision, version, .. }: &Entry,
) -> Protection {
    if *version == 0 {
        Protection::Plain
    } else {
        client.protection(key, value, Some(*mod_revision))
    }
}

fn event_lines(client: &Client, event: &Event, previous: Option<&Entry>) -> Vec<u8> {
    let mut text = format!("{}\n", kind(event)).into_bytes();
    let entries = previous.into_iter().chain([&event.entry]);
    for line in
        entries.flat_map(|entry| [&entry.key, visible(&entry.value, protection(client, entry))])
    {
        text.extend_from_slice(&one_line(line));
        text.push(b'\n');
    }
    text
}

fn event_json(client: &Client, event: &Event, previous: Option<&Entry>) -> Value {
    let mut object = entry_json(client, &event.entry);
    object.insert("type".into(), kind(event).to_lowercase().into());
    if event.kind == EventKind::Delete {
        object.insert("value".into(), Value::Null);
    }
    object.extend(previous.map(|entry| ("prev_kv".into(), entry_json(client, entry).into())));
    object.into()
}

fn entry_json(client: &Client, entry: &Entry) -> Map<String, Value> {
    let mut object = Map::new();
    insert_bytes(&mut object, "key", &entry.key);
    insert_bytes(&mut object, "value", &entry.value);
    object.extend(sealed_values::fields(protection(client, entry)));
    object.insert("revision".into(), entry.mod_revision.0.into());
    object.insert("version".into(), entry.version.into());
    object.extend(entry.lease.map(|lease| ("lease".into(), lease.to_string().into())));
    object
}

/// Runs a command for an event, and waits for it. It has not failed if an interrupt has ended it.
async fn run_for(
    command: &[OsString],
    event: &Event,
    interrupts: &mut Interrupts,
) -> Result<(), Failure> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let Entry { key, value, mod_revision: revision, .. } = &event.entry;
    let mut child = Command::new(program);
    child.args(arguments).env("ETCD_WATCH_REVISION", revision.to_string());
    for (name, bytes) in [
        ("ETCD_WATCH_EVENT_TYPE", kind(event).as_bytes()),
        ("ETCD_WATCH_KEY", key.as_slice()),
        ("ETCD_WATCH_VALUE", value.as_slice()),
    ] {
        match Some(quoted(bytes)).filter(|text| text.len() <= VARIABLE_BYTES_MAX) {
            Some(text) => child.env(name, text),
            None => child.env_remove(name),
        };
    }
    // A pipe would block this thread if the command did not read it.
    let input = || -> io::Result<_> {
        let mut input = tempfile::tempfile()?;
        input.write_all(value)?;
        input.rewind()?;
        Ok(input.into())
    };
    let input = input().map_err(|error| Failure::file("run", program.as_ref(), &error))?;
    // The command may ask for a password on the terminal, whatever its standard input is.
    let uses_terminal = conclave_system::streams::has_terminal();
    let mut job = Job::start(child, Options { input, uses_terminal, deadline: None })?;
    let status = job.wait(interrupts, std::future::pending).await?;
    job.finish();
    if status.success() || interrupts.last().is_some() {
        return Ok(());
    }
    let message = format!(
        "{} failed for revision {revision} ({status}); --rev {revision} resumes there",
        program.display()
    );
    Err(Failure::new(ExitCode::Error, message))
}

/// Bytes in double quotes, with the escapes of Go, which etcdctl is written in.
fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            let code = u32::from(character);
            if let Some(at) = "\x07\x08\t\n\x0b\x0c\r\"\\".find(character) {
                text.extend(['\\', char::from(b"abtnvfr\"\\"[at])]);
            } else if character.is_ascii_control() {
                text += &format!("\\x{code:02x}");
            } else if character.is_control() || (character.is_whitespace() && character != ' ') {
                text += &format!("\\u{code:04x}");
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    text + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(value: &[u8]) -> Event {
        let (key, value) = (b"k".to_vec(), value.to_vec());
        let entry = Entry { key, value, mod_revision: Revision(7), ..Entry::default() };
        Event { index: 0, kind: EventKind::Put, entry, previous: None }
    }

    fn shell(script: &str, event: &Event) -> Result<(), Failure> {
        let command = ["sh", "-c", script].map(OsString::from);
        runtime()?.block_on(async { run_for(&command, event, &mut Interrupts::new()?).await })
    }

    #[test]
    fn variables_are_quoted_as_etcdctl_quotes_them() {
        assert_eq!(quoted(b"a \"b\"\n\0\xff\\\xc3\xa9\xc2\x85"), r#""a \"b\"\n\x00\xff\\é\u0085""#);
    }

    #[test]
    fn a_command_gets_a_value_that_no_variable_can_hold_on_its_input() {
        let script = r#"test -z "${ETCD_WATCH_VALUE+set}" && test "$(wc -c)" -eq 1048576"#;
        shell(script, &put(&vec![0; 1 << 20])).unwrap();
        let failure = shell(script, &put(b"small")).unwrap_err();
        assert_eq!(failure.code, ExitCode::Error);
        assert!(failure.message.ends_with("--rev 7 resumes there"), "{failure}");
    }
}
