//! The life of a lock on the command line: the wait, the command that runs under it, and the release.

use clap::Args;
use conclave_client_lib::internal::since_boot;
use conclave_client_lib::lease::Lease;
use conclave_client_lib::lock::{Contender, Lock, LockError};
use conclave_client_lib::text::shown;
use conclave_client_lib::{CallFailure, Client, ClientError};
use conclave_config::ExitCode;
use conclave_system::process::{argument, exit_code};
use std::ffi::{OsStr, OsString};
use std::io::{IsTerminal as _, Write as _};
use std::pin::pin;
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::NamedTempFile;

use super::describe;
use crate::cli::common::visibility::Visibility;
use crate::cli::common::{Common, closing, runtime};
use crate::cli::coordination::interrupts::Interrupts;
use crate::cli::coordination::job::{Job, Options};
use crate::cli::coordination::lease::parse_ttl;
use crate::cli::output::{Failure, print, warn};

pub(super) const HELP: &str = "\
Without CMD it prints its key and holds on until it is interrupted. CMD gets CONCLAVE_LOCK_KEY,
CONCLAVE_LOCK_LEASE and the fencing token CONCLAVE_LOCK_TOKEN. Where replicas sign their replies,
CONCLAVE_LOCK_RECEIPT names a file that proves the token to `conclave token verify`.

The exit code is that of CMD. If the lease is lost, CMD is stopped and the exit code is 5.";

const RECEIPT_VARIABLE: &str = "CONCLAVE_LOCK_RECEIPT";

/// The time that an interrupt leaves for the release. The interrupt may be the one that has ended the command, since a
/// terminal sends it to both processes.
const RELEASE_TIME: Duration = Duration::from_secs(2);

/// The timeouts for which a command waits for a session. Those who have them all may be waiting for this command.
const HOME_ATTEMPTS_MAX: usize = 30;

/// Characters of a lock's name in a message.
const NAME_SHOWN_MAX: usize = 80;

/// The arguments that `lock` and `elect` share.
#[derive(Debug, Args)]
pub(super) struct Holding {
    /// How long the others wait if this process dies; at least 2s
    #[arg(long, default_value = "10s", value_parser = parse_ttl, value_name = "DURATION")]
    ttl: Duration,
    /// Exits with 1 instead of waiting for another holder
    #[arg(long)]
    no_wait: bool,
    /// The command to run meanwhile
    #[arg(last = true, value_name = "CMD")]
    command: Vec<OsString>,
}

/// One run of the command.
struct CommandRun<'a> {
    holding: &'a Holding,
    common: &'a Common,
    name: &'a [u8],
    proposal: Option<&'a [u8]>,
    interrupts: Interrupts,
}

impl Holding {
    /// Holds the lock `name`. If the command fails, this ends the process with its exit code, which may be any number.
    pub(super) fn run(
        &self,
        common: &Common,
        name: &[u8],
        proposal: Option<&[u8]>,
        visibility: &Visibility,
    ) -> Result<ExitCode, Failure> {
        Job::check(&self.command)?;
        let code = runtime()?.block_on(async {
            let run = CommandRun {
                holding: self,
                common,
                name,
                proposal,
                interrupts: Interrupts::new()?,
            };
            let client = if self.command.is_empty() {
                common.connect()?.with_session_handover()
            } else {
                // The token file has receipts, and JavaScript would round the numbers of an inherited session.
                common.connect_with_receipts()?
            };
            let client = visibility.apply(client).for_waiter();
            closing(&client, run.hold(&client)).await
        })?;
        if code != 0 {
            std::process::exit(code);
        }
        Ok(ExitCode::Ok)
    }

    /// Gets a lease. A command that is willing to wait for the lock also waits for the other processes of its home.
    async fn contend(&self, client: &Client, name: &[u8]) -> Result<Contender, LockError> {
        for _ in 1..HOME_ATTEMPTS_MAX {
            match Contender::new(client, name, self.ttl).await {
                Err(LockError::Call(CallFailure::Client(ClientError::HomeBusy(_))))
                    if !self.no_wait => {}
                result => return result,
            }
        }
        Contender::new(client, name, self.ttl).await
    }
}

impl CommandRun<'_> {
    /// Returns the exit code of the command.
    async fn hold(mut self, client: &Client) -> Result<i32, Failure> {
        let lock = self.acquire(client).await?;
        let ended = match self.holding.command.split_first() {
            Some((program, arguments)) => self.supervise(&lock, program, arguments).await,
            None => self.idle(&lock).await,
        };
        self.release(lock.unlock()).await;
        ended
    }

    async fn acquire(&mut self, client: &Client) -> Result<Lock, Failure> {
        let name = self.name();
        let interrupted =
            || Failure::new(ExitCode::Interrupted, format!("interrupted while waiting for {name}"));
        let failed = |error: LockError| {
            Failure::from(error).map_message(|why| format!("cannot acquire {name}: {why}"))
        };
        let contender = tokio::select! {
            contender = self.holding.contend(client, self.name) => contender.map_err(failed)?,
            _ = self.interrupts.next() => return Err(interrupted()),
        };
        let (value, no_wait) = (self.proposal.unwrap_or_default(), self.holding.no_wait);
        let acquiring = async {
            if !no_wait {
                return contender.acquire(value).await.map_err(failed);
            }
            let held = || Failure::new(ExitCode::Error, format!("somebody else holds {name}"));
            contender.try_acquire(value).await.map_err(failed)?.ok_or_else(held)
        };
        let acquired = tokio::select! {
            acquired = acquiring => acquired,
            _ = self.interrupts.next() => Err(interrupted()),
        };
        match acquired {
            Ok(acquired) => Ok(Lock::new(contender, acquired)),
            Err(failure) => {
                self.release(contender.leave()).await;
                Err(failure)
            }
        }
    }

    /// Holds the lock until an interrupt.
    async fn idle(&mut self, lock: &Lock) -> Result<i32, Failure> {
        print(&describe(self.common, lock.key(), self.proposal, lock.token()))?;
        tokio::select! {
            lost = lock.lost() => Err(self.lost(&lost, "")),
            _ = self.interrupts.next() => Ok(0),
        }
    }

    /// Holds the lock until the job has ended.
    async fn supervise(
        &mut self,
        lock: &Lock,
        program: &OsStr,
        arguments: &[OsString],
    ) -> Result<i32, Failure> {
        let receipt = lock.receipt().map(save_receipt).transpose()?;
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env("CONCLAVE_LOCK_KEY", argument(lock.key()))
            .env("CONCLAVE_LOCK_LEASE", lock.lease().to_string())
            .env("CONCLAVE_LOCK_TOKEN", lock.token().to_string())
            .env_remove(RECEIPT_VARIABLE)
            .envs(receipt.iter().map(|file| (RECEIPT_VARIABLE, file.path())));
        let mut lease = lock.keep_alive().lease();
        let options = Options {
            input: Stdio::inherit(),
            uses_terminal: std::io::stdin().is_terminal(),
            deadline: Some(deadline(lease)),
        };
        let next_deadline = async || {
            lease = lock.keep_alive().renewal_after(lease).await;
            deadline(lease)
        };
        let (mut job, mut lost) = (Job::start(command, options)?, pin!(lock.lost()));
        let error = tokio::select! {
            error = &mut lost => error,
            status = job.wait(&mut self.interrupts, next_deadline) => {
                // If this process was paused, the command may have ended without the lock.
                if !lock.is_lost() {
                    let status = status?;
                    job.finish();
                    return Ok(exit_code(status));
                }
                lost.await
            }
        };
        let consequence = match job.stop().await {
            None => "; the command was stopped".to_owned(),
            Some(ids) => format!("; these processes of the command could not be killed: {ids}"),
        };
        Err(self.lost(&error, &consequence))
    }

    /// Waits until the lease is revoked. If that fails, the lease ends by itself.
    async fn release<E: std::fmt::Display>(&mut self, revoke: impl Future<Output = Result<(), E>>) {
        let interrupted = async {
            self.interrupts.next().await;
            tokio::time::sleep(RELEASE_TIME).await;
        };
        let reason = tokio::select! {
            revoked = revoke => match revoked {
                Ok(()) => return,
                Err(error) => error.to_string(),
            },
            () = interrupted => "interrupted".to_owned(),
        };
        warn(&format!("{} passes on only when its lease ends: {reason}", self.name()));
    }

    fn lost(&self, error: &LockError, consequence: &str) -> Failure {
        Failure::new(ExitCode::Interrupted, format!("lost {}: {error}{consequence}", self.name()))
    }

    /// The lock in a message.
    fn name(&self) -> String {
        let kind = if self.proposal.is_some() { "the leadership of" } else { "the lock" };
        format!("{kind} {}", shown(&String::from_utf8_lossy(self.name), NAME_SHOWN_MAX))
    }
}

/// The end of a lease, as a time since the machine's boot.
fn deadline(lease: Lease) -> Duration {
    since_boot() + lease.remaining()
}

/// A receipt grows with each change of members, and could outgrow what a variable of the environment holds.
fn save_receipt(receipt: &[u8]) -> Result<NamedTempFile, Failure> {
    let file = tempfile::Builder::new().prefix("conclave-lock-").suffix(".json").tempfile();
    file.and_then(|mut file| file.write_all(receipt).map(|()| file))
        .map_err(|error| Failure::file("write the receipt to", &std::env::temp_dir(), &error))
}
