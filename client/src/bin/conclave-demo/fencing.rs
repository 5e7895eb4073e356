//! The step in which the holder of a lock is paused beyond its lease, and a fencing token stops its late write.

use conclave_client::cli::for_demo::Cluster;
use conclave_client::cli::output::Failure;
use conclave_client::{Fence, TokenError};
use conclave_config::{ExitCode, genesis};
use conclave_protocol::kv::call::Revision;
use conclave_system::process::{Signal, send, start_group};
use std::io::{self, BufRead as _, Read as _, Write as _};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::slides;
use super::story::{PATIENCE, Story, wrong};

const LOCK: &str = "crane/7";

/// The job that runs under the lock. For each line of its input it gives the crane an order, with its token file. Its
/// watchdog is its parent, or on macOS its sibling.
const JOB: &str = r#"watchdog=$(pgrep -P $PPID -f ^group-watchdog 2>/dev/null) || watchdog=$PPID
while read -r _; do echo "$$ $watchdog $CONCLAVE_LOCK_RECEIPT"; done"#;

/// On a busy machine a short lease may end before the job has begun. Each further attempt doubles it.
const ATTEMPTS_MAX: u32 = 6;

/// The lease of the second holder, which outlasts the step.
const SECOND_TTL: Duration = Duration::from_secs(60);

/// `conclave lock` with its [`JOB`]. Dropping it kills both.
struct Holder(Child);

/// An order of the first holder.
struct HolderOrder {
    job: u32,
    /// It would kill the job in time, unless it is paused too, as on a machine that stalls.
    watchdog: u32,
    receipt: Vec<u8>,
}

impl Story {
    /// Pauses a holder until another has the lock, and lets the crane, which asks no replica, refuse its late order.
    pub(super) async fn fence(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        let (first, second) = (self.writers[0], self.writers[1]);
        self.stage.step(slides::FENCE, "The holder of a lock is paused beyond its lease").await?;
        let genesis = genesis::load(&cluster.genesis)?;
        let mut crane = Fence::new(genesis, LOCK.as_bytes(), Revision(0)).strict();
        let (mut holder, order, ttl_s) = self.pause_a_holder().await?;
        let paused = Instant::now();
        let stale = crane.admit(&order.receipt).map_err(refused)?.revision;
        self.stage.say(&format!(
            "{first} locks {LOCK}, and the crane accepts its signed token {stale}"
        ))?;
        self.stage.say(&format!("its processes get SIGSTOP; the lease lasts {ttl_s} s"))?;

        self.stage.waiting("the replicas vote to end the lease");
        let lock = cluster.clients[1].lock(LOCK.as_bytes(), SECOND_TTL).await?;
        let took = paused.elapsed();
        let receipt = lock.receipt().ok_or_else(|| wrong("no receipt".to_owned()))?;
        let token = crane.admit(receipt).map_err(refused)?.revision;
        self.stage.say(&format!("{second} gets the lock, and the crane accepts token {token}"))?;

        signal(order.job, Signal::Resume)?;
        match crane.admit(&holder.order().await?.receipt) {
            Err(error @ TokenError::Stale { .. }) => {
                self.stage.say(&format!("the first job wakes up and writes: {error}"))?;
            }
            other => return Err(wrong(format!("the late write was not fenced out: {other:?}"))),
        }
        signal(order.watchdog, Signal::Resume)?;
        signal(holder.pid(), Signal::Resume)?;
        holder.notices_loss().await?;
        self.stage.say("its `conclave lock` wakes up, finds the lease gone, and stops the job")?;
        lock.unlock().await?;
        self.stage.done(
            slides::fenced([first, second], [stale.0, token.0], took),
            &format!(
                "the lock passed on after {:.1} s; the late write is refused",
                took.as_secs_f64()
            ),
        )
    }

    /// Starts the first holder, and pauses it after its first order. Also returns the seconds that its lease lasts.
    async fn pause_a_holder(&self) -> Result<(Holder, HolderOrder, u64), Failure> {
        let mut said = String::new();
        for attempt in 0..ATTEMPTS_MAX {
            let ttl_s = (if self.fast { 2 } else { 3 }) << attempt;
            let mut holder = self.start_holder(ttl_s)?;
            if let Ok(order) = holder.order().await {
                let all = [holder.pid(), order.watchdog, order.job];
                if all.iter().all(|id| send(*id, Signal::Pause).is_ok()) {
                    return Ok((holder, order, ttl_s));
                }
                // The lease has ended meanwhile. Those that are left have to end too.
                all.iter().for_each(|id| drop(send(*id, Signal::Resume)));
            }
            said = holder.complaint().await?;
        }
        Err(wrong(said))
    }

    fn start_holder(&self, ttl_s: u64) -> Result<Holder, Failure> {
        let program = self.client_binary();
        let mut command = Command::new(&program);
        command
            .args(["lock", LOCK, "--ttl", &format!("{ttl_s}s"), "--home", &self.path("client0")])
            .args(["--timeout", &format!("{}s", PATIENCE.as_secs())])
            .args(["--", "sh", "-c", JOB])
            .env("TMPDIR", &self.directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        // If we are killed, the system ends a paused process only if it has a process group of its own.
        let holder = start_group(&mut command);
        holder.map(Holder).map_err(|error| Failure::file("run", &program, &error))
    }
}

impl Holder {
    fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Lets the job give an order.
    async fn order(&mut self) -> Result<HolderOrder, Failure> {
        let silent = || wrong("the job under the lock gives no order".to_owned());
        let (mut input, output) =
            self.0.stdin.take().zip(self.0.stdout.take()).ok_or_else(silent)?;
        let (line, input, output) = blocking(move || {
            input.write_all(b"\n")?;
            // The job prints one line for each that it reads, so the buffer takes nothing more.
            let (mut output, mut line) = (io::BufReader::new(output), String::new());
            output.read_line(&mut line)?;
            Ok((line, input, output.into_inner()))
        })
        .await?;
        (self.0.stdin, self.0.stdout) = (Some(input), Some(output));
        let mut words = line.trim_end().splitn(3, ' ');
        let mut pid = || words.next()?.parse().ok();
        let (job, watchdog) = pid().zip(pid()).ok_or_else(silent)?;
        let path = words.next().ok_or_else(silent)?;
        let receipt = std::fs::read(path);
        let receipt = receipt.map_err(|error| Failure::file("read", path.as_ref(), &error))?;
        Ok(HolderOrder { job, watchdog, receipt })
    }

    /// Waits until it has ended because it lost the lock.
    async fn notices_loss(mut self) -> Result<(), Failure> {
        let said = self.complaint().await?;
        let status = self.0.wait().map_err(|error| wrong(error.to_string()))?;
        if status.code() == Some(ExitCode::Interrupted as i32) {
            return Ok(());
        }
        Err(wrong(format!("the first holder ended with {status}: {said}")))
    }

    /// Reads its standard error to the end, which comes when both processes have ended.
    async fn complaint(&mut self) -> Result<String, Failure> {
        let Some(mut errors) = self.0.stderr.take() else { return Ok(String::new()) };
        blocking(move || {
            let mut said = String::new();
            errors.read_to_string(&mut said).map(|_| said.trim().to_owned())
        })
        .await
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended. Its watchdog kills the job.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn signal(process: u32, signal: Signal) -> Result<(), Failure> {
    send(process, signal).map_err(|error| wrong(format!("cannot send a signal: {error}")))
}

/// Waits for a pipe on another thread, so that the page and the load go on meanwhile.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await.map_err(io::Error::other);
    done.flatten().map_err(|error| wrong(error.to_string()))
}

fn refused(error: TokenError) -> Failure {
    wrong(format!("the token of a holder was refused: {error}"))
}
