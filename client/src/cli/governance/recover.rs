//! `conclave recover`: writes the keys of an earlier cluster, for which the owners have voted.

use clap::Args;
use conclave_client_lib::sealing::Generation;
use conclave_client_lib::text::shown;
use conclave_client_lib::{Client, GovernError};
use conclave_config::files::write_whole;
use conclave_config::{ExitCode, bounded, shell_word};
use conclave_crypto::envelope::Envelope;
use conclave_protocol::governance::{Denial, Motion, Operation, Overview, RecoveryPart, Reply};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};

use super::ask;
use super::state_file::{StateDigests, StateFile};
use crate::cli::common::{Common, closing, run_blocking};
use crate::cli::output::{Failure, Format, note, print, print_json, warn};

/// The most keys that the message about left-out rows names.
const NAMED_MAX: usize = 10;

/// Arguments of `recover`.
#[derive(Debug, Args)]
#[command(after_help = "\
--home is an owner's home, and `conclave propose recover FILE` must have passed. If the command is interrupted, any \
owner can run it again.")]
pub(in crate::cli) struct Recover {
    /// The file that `conclave-node recover` or `conclave-node snapshot export` wrote
    file: PathBuf,
    /// Succeeds even if keys are left out, such as those that exist already
    #[arg(long)]
    accept_incomplete: bool,
}

/// The most bytes of the file in which a home keeps a [`Tally`].
const TALLY_BYTES_MAX: u64 = 16 << 20;

/// The fate of a file's rows.
#[derive(Default, Serialize, Deserialize)]
struct Tally {
    /// Rows that an earlier command has submitted.
    #[serde(skip)]
    earlier: usize,
    #[serde(skip)]
    written: usize,
    left_out: usize,
    /// The first keys that were left out.
    named: Vec<String>,
}

impl Recover {
    pub(in crate::cli) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let path = self.file.clone();
        let digests = run_blocking(move || StateDigests::of(&path, |_, _| Ok(()))).await?;
        let client = common.connect()?;
        common.if_interrupted("the keys so far stay, and the same command goes on after them");
        let Tally { earlier, written, left_out, named } =
            closing(&client, self.submit(&client, &digests, common)).await?;
        let keys = digests.keys;
        let words = match (earlier, keys.saturating_sub(earlier as _)) {
            (_, 0) if left_out > 0 => "this file was submitted before\n".to_owned(),
            (_, 0) => "already done: this file has been recovered\n".to_owned(),
            (0, _) => format!("recovered {written} of {keys} keys\n"),
            _ => format!("recovered {written} of {keys} keys; {earlier} were submitted before\n"),
        };
        match common.format(Format::Simple) {
            Format::Json => print_json(
                &json!({"keys": keys, "written": written, "left_out": left_out, "earlier": earlier}),
            )?,
            Format::Simple | Format::Table => print(words.as_bytes())?,
        }
        if earlier > 0 && left_out == 0 {
            note(
                "if another owner has submitted keys, only its command has said whether any of them were left out",
            );
        }
        if left_out > 0 {
            let gap = format!(
                "left out {left_out} of the keys, which exist already, belong to a deployed application, or are plain under a seal, such as {}",
                named.join(", ")
            );
            if !self.accept_incomplete {
                let advice = "all others are written, so compare these with the file; --accept-incomplete accepts that";
                return Err(Failure::new(ExitCode::Error, format!("{gap}; {advice}")));
            }
            warn(&gap);
        }
        Ok(ExitCode::Ok)
    }

    async fn submit(
        &self,
        client: &Client,
        digests: &StateDigests,
        common: &Common,
    ) -> Result<Tally, Failure> {
        let overview = ask::overview(client).await?;
        ask::require_version(&overview, &Operation::Recover(RecoveryPart::default()))?;
        require_seals(client, digests, &self.file).await?;
        // The cluster reports a key that it leaves out only once, so the home keeps that for a second run.
        let record = common.home()?.config.directories()[0]
            .join(format!("left-out-{}.json", digests.parts[0]));
        let recorded = bounded::read_file(&record, TALLY_BYTES_MAX)
            .ok()
            .and_then(|it| serde_json::from_slice(&it).ok());
        let (mut file, mut tally): (_, Tally) =
            (StateFile::open(&self.file)?, recorded.unwrap_or_default());
        let changed =
            || Failure::invalid(format!("{} changed while it was read", self.file.display()));
        let mut due = digests.parts[0];
        for (&digest, &next) in digests.parts.iter().zip(&digests.parts[1..]) {
            let part = file.next_part()?.map(|part| RecoveryPart { next, ..part });
            let part = part.filter(|part| part.digest() == digest).ok_or_else(changed)?;
            if digest != due {
                tally.earlier += part.rows.len();
                continue;
            }
            match client.govern(&Operation::Recover(part.clone())).await.map(|it| it.reply) {
                Ok(Reply::Recovered { left_out, .. }) => {
                    if digest == digests.parts[0] {
                        // Another vote has restarted the recovery, or this is its first run.
                        tally = Tally::default();
                        drop(fs::remove_file(&record));
                    }
                    tally.add(&part, &left_out);
                    if !left_out.is_empty() {
                        write_whole(&record, json!(tally).to_string().as_bytes())
                            .map_err(|error| Failure::file("write", &record, &error))?;
                    }
                    let Tally { written, left_out, .. } = tally;
                    common.has_done(format!(
                        "keys recovered so far: {written}, and left out: {left_out}"
                    ));
                    due = next;
                }
                Err(GovernError::Denied(Denial::OtherPart { state, next }))
                    if state == digests.parts[0] =>
                {
                    tally.earlier += part.rows.len();
                    due = next;
                }
                Ok(_) => return Err(ask::unexpected()),
                Err(error) => return Err(ask::explain(error)),
            }
        }
        if Some(&due) != digests.parts.last() {
            let why = "another vote has restarted the recovery; run this command again";
            return Err(Failure::new(ExitCode::Interrupted, why));
        }
        Ok(tally)
    }
}

impl Tally {
    fn add(&mut self, part: &RecoveryPart, left_out: &[u32]) {
        self.written += part.rows.len().saturating_sub(left_out.len());
        self.left_out += left_out.len();
        let rows = left_out.iter().filter_map(|index| part.rows.get(*index as usize));
        let keys = rows.map(|(key, _)| shown(&String::from_utf8_lossy(key), 80));
        self.named.extend(keys.take(NAMED_MAX - self.named.len()));
    }
}

/// The motion to recover this file, unless the cluster cannot take one of its rows.
pub(super) async fn motion(
    client: &Client,
    overview: &Overview,
    path: &Path,
) -> Result<Motion, Failure> {
    let (limits, file) = (overview.configuration.limits.clone(), path.to_owned());
    let seals = client.announced_list().await?;
    let deployments = ask::applications(client).await?;
    let check = move |key: &[u8], value: &[u8]| {
        let problem = if key.len() > limits.key_bytes_max as usize {
            "is longer than key_bytes_max; raise that limit first".to_owned()
        } else if value.len() > limits.value_bytes_max as usize {
            "has a value above value_bytes_max; raise that limit first".to_owned()
        } else if let Some(name) = deployments.in_force_at(key) {
            format!(
                "belongs to {name}, and an application's keys can be recovered only before it is deployed"
            )
        } else if seals.over(key).is_some() && Envelope::parse(value).is_none() {
            "has a plain value, but its prefix is sealed here; move its line to a file for `conclave import`, which encrypts it".to_owned()
        } else {
            return Ok(());
        };
        Err(format!("the key {} {problem}", shown(&String::from_utf8_lossy(key), 80)))
    };
    let digests = run_blocking(move || StateDigests::of(&file, check)).await?;
    require_seals(client, &digests, path).await?;
    Ok(digests.motion())
}

/// Refuses a file until each of its sealed prefixes is sealed again with its earlier secrets. Once a prefix has keys, that
/// cannot be made up for.
async fn require_seals(
    client: &Client,
    digests: &StateDigests,
    path: &Path,
) -> Result<(), Failure> {
    if !digests.seals.is_empty() {
        client.seals().await?;
    }
    for saved in &digests.seals {
        let Generation { prefix, organization, secrets, .. } = &saved.generation.value;
        let (file, word) = (shell_word(path), shell_word(Path::new(prefix)));
        let why = match client.generation(prefix.as_bytes()).await? {
            Some(now) if now.organization != *organization => format!(
                "belonged to {organization:?}, but here {:?} has sealed it and chooses its recipients; if that is agreed, remove its line \
                 \"seal\" from the file",
                now.organization
            ),
            Some(now) if now.secrets.starts_with(secrets) => continue,
            Some(_) => "was sealed here without its earlier secrets, so nobody could read its values; remove its lines from the file, or begin with another new cluster".to_owned(),
            None => format!(
                "is not sealed here yet; an owner of {organization:?} has to run `conclave sealed create {word} --continue {file}` first, \
                 with the recipients' files"
            ),
        };
        return Err(Failure::new(ExitCode::Refused, format!("the prefix {prefix:?} {why}")));
    }
    Ok(())
}

/// Refuses a vote for a recovery unless the voter's own copy of the state is the proposed one.
pub(super) async fn compare(
    client: &Client,
    overview: &Overview,
    proposed: &Motion,
    own: Option<&Path>,
) -> Result<(), Failure> {
    let why = match (matches!(proposed, Motion::Recover { .. }), own) {
        (false, None) => return Ok(()),
        (false, Some(_)) => format!("--state is for a recovery, and this proposal is to {proposed}"),
        (true, None) => {
            "a recovery writes keys of all organizations; give your own copy of them with --state FILE".to_owned()
        }
        (true, Some(path)) if motion(client, overview, path).await? == *proposed => return Ok(()),
        (true, Some(path)) => {
            format!("{} has other rows than the proposal; compare it with the proposer's file", path.display())
        }
    };
    Err(Failure::invalid(why))
}
