//! A registered client that sends as fast as it can.
//!
//! A real attacker has a machine of its own. Here it shares the processors with the cluster, so it runs with the lowest
//! priority: the measurement is to show what its requests cost the cluster, and not what its own work takes.

use super::{Siege, SiegePlan, SiegeReport};
use crate::cluster::Cluster;
use crate::quic::{RawConnection, To, frame};
use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::frames::client_wire::ClientFrame;
use conclave_protocol::kv::Transaction;
use conclave_protocol::message::{REQUEST_WINDOW, Request, RequestBody, SignedRequest};
use conclave_protocol::types::{ClientId, RequestNumber, SessionId};
use conclave_protocol::wire;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Requests that are made in advance and sent again and again.
const REQUESTS: u64 = 8192;
/// Requests of [`Flood::Repeated`], in place of [`REQUESTS`].
const REPEATED: u64 = 32;
/// Frames in one write.
const FRAMES: usize = 32;
/// Bytes of each value.
const VALUE_BYTES: usize = 256;
/// How long a valid request may wait for its answer.
const PATIENCE: Duration = Duration::from_secs(60);

/// The requests that the flooding client sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flood {
    /// Valid puts, always as many in flight as a session may have.
    Valid,
    /// Correctly signed requests of sessions that do not exist, to all replicas.
    Dead,
    /// As `Dead`, but a few requests only, again and again.
    Repeated,
    /// Requests whose signature does not verify, to all replicas.
    Forged,
    /// As `Dead`, with `resent` set, so that each replica first looks for an earlier answer.
    Lookups,
    /// Questions to each replica for its status and the ends of epochs.
    Questions,
}

impl Flood {
    /// All floods.
    pub const ALL: [Self; 6] =
        [Self::Valid, Self::Dead, Self::Repeated, Self::Forged, Self::Lookups, Self::Questions];

    /// The name of the flood on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Valid => "valid",
            Self::Dead => "dead",
            Self::Repeated => "repeated",
            Self::Forged => "forged",
            Self::Lookups => "lookups",
            Self::Questions => "questions",
        }
    }

    /// The flood of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|flood| flood.name() == name)
    }
}

/// The client that floods, until this is dropped.
struct Flooder {
    stop: Arc<AtomicBool>,
    sent: Arc<AtomicU64>,
    /// The directory of its thread in `/proc`.
    id: Arc<OnceLock<PathBuf>>,
    thread: Option<JoinHandle<()>>,
}

impl Flooder {
    fn start(home: PathBuf, flood: Flood) -> Self {
        let (stop, sent) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let id = Arc::new(OnceLock::new());
        let (stopped, counted, known) = (Arc::clone(&stop), Arc::clone(&sent), Arc::clone(&id));
        let thread = std::thread::spawn(move || {
            step_back();
            let _ = std::fs::read_link("/proc/thread-self")
                .map(|it| known.set(Path::new("/proc").join(it)));
            let home = ClientHome::load(&home).expect("a client's home");
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime");
            runtime.block_on(async {
                if flood == Flood::Valid {
                    use_up_the_window(home, &stopped, &counted).await;
                } else {
                    shout(&Arc::new(home), flood, &stopped, &counted).await;
                }
            });
        });
        Self { stop, sent, id, thread: Some(thread) }
    }

    /// Processor time that its thread has used; zero where the system does not report it.
    fn used(&self) -> Duration {
        let of_thread = || {
            let told = std::fs::read_to_string(self.id.get()?.join("schedstat")).ok()?;
            told.split_whitespace().next()?.parse().ok()
        };
        Duration::from_nanos(of_thread().unwrap_or(0))
    }

    fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }
}

impl Drop for Flooder {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
            && !std::thread::panicking()
        {
            panic!("the flooder panicked");
        }
    }
}

/// Gives this thread the lowest priority. Where that fails, the flood takes more processor time from the cluster.
fn step_back() {
    let thread = std::fs::read_link("/proc/thread-self").unwrap_or_default();
    if let Some(id) = thread.file_name() {
        let _ = Command::new("renice").args(["-n", "19", "-p"]).arg(id).output();
    }
}

/// Sends valid puts, in as many loops as a session may have requests in flight.
async fn use_up_the_window(home: ClientHome, stop: &Arc<AtomicBool>, sent: &Arc<AtomicU64>) {
    let client = Client::connect(home).expect("a client").with_timeout(PATIENCE);
    let mut loops = tokio::task::JoinSet::new();
    for number in 0..REQUEST_WINDOW {
        let (client, stop, sent) = (client.clone(), Arc::clone(stop), Arc::clone(sent));
        loops.spawn(async move {
            let key = format!("flood/{number}").into_bytes();
            while !stop.load(Ordering::Relaxed) {
                // A put that fails is not counted, and the loop goes on.
                if client.put(&key, &[b'f'; VALUE_BYTES]).await.is_ok() {
                    sent.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }
    // The loops are not waited for: a put that has no answer yet is dropped.
    while !stop.load(Ordering::Relaxed) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    loops.shutdown().await;
    client.close().await;
}

/// Sends the same frames to all replicas again and again, and connects again after a replica closed the connection.
async fn shout(
    home: &Arc<ClientHome>,
    flood: Flood,
    stop: &Arc<AtomicBool>,
    sent: &Arc<AtomicU64>,
) {
    let writes: Arc<Vec<Vec<u8>>> =
        Arc::new(frames(home, flood).chunks(FRAMES).map(<[Vec<u8>]>::concat).collect());
    let mut loops = tokio::task::JoinSet::new();
    for member in home.genesis.membership.members.clone() {
        let (writes, home) = (Arc::clone(&writes), Arc::clone(home));
        let (stop, sent) = (Arc::clone(stop), Arc::clone(sent));
        let hello = To::Clients.hello(home.cluster, member.id);
        loops.spawn(async move {
            let address = member.client_address.parse().expect("a testnet's address");
            while !stop.load(Ordering::Relaxed) {
                let connected =
                    RawConnection::connect(To::Clients, address, &home.key, member.key).await;
                let Ok(stranger) = connected else { continue };
                let Ok((mut stream, _answers)) = stranger.hello(To::Clients, &hello).await else {
                    continue;
                };
                for write in writes.iter().cycle() {
                    if stop.load(Ordering::Relaxed) || stream.write_all(write).await.is_err() {
                        break;
                    }
                    sent.fetch_add(FRAMES as u64, Ordering::Relaxed);
                }
                stranger.leave().await;
            }
        });
    }
    while !stop.load(Ordering::Relaxed) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    loops.shutdown().await;
}

/// Returns the frames that a flood other than [`Flood::Valid`] repeats.
fn frames(home: &ClientHome, flood: Flood) -> Vec<Vec<u8>> {
    let client: ClientId = home.key.public();
    let stranger = SecretKey::from_seed([77; 32]);
    let operations = wire::encode(&Transaction::put(b"flood/dead", [b'd'; VALUE_BYTES]));
    let request = |number| {
        let body = RequestBody::Submit {
            session: SessionId((1 << 40) + number / REQUEST_WINDOW),
            number: RequestNumber(1 + number % REQUEST_WINDOW),
            acknowledged: RequestNumber(0),
            operations: operations.clone(),
        };
        let key = if flood == Flood::Forged { &stranger } else { &home.key };
        SignedRequest::sign(&Request { client, body }, key, &home.cluster)
    };
    let count = if flood == Flood::Repeated { REPEATED } else { REQUESTS };
    let frames = (0..count).map(|number| match flood {
        Flood::Questions if number % 2 == 0 => ClientFrame::EpochEnds { from: 0 },
        Flood::Questions => ClientFrame::Status { token: number },
        Flood::Valid | Flood::Dead | Flood::Repeated | Flood::Forged => {
            ClientFrame::Submit { request: request(number), resent: false }
        }
        Flood::Lookups => ClientFrame::Submit { request: request(number), resent: true },
    });
    frames.map(|it| frame(&wire::encode(&it))).collect()
}

/// Measures the cluster undisturbed and flooded in turn, in windows as long as the first measurement, until the flooded
/// windows add up to the time of the siege. Writes of the flooding client do not count.
///
/// # Panics
/// If a check of the siege fails.
#[must_use]
pub fn flood(order: &SiegePlan, flood: Flood) -> SiegeReport {
    let cluster = Cluster::start_with(&order.setup(1));
    let home = cluster.client_home(order.clients);
    let mut siege = Siege::begin("flood", order, cluster);
    let start = Instant::now();
    let (mut sent, mut time, mut used) = (0, Duration::ZERO, Duration::ZERO);
    while time < order.time {
        let flooder = Flooder::start(home.clone(), flood);
        crate::wait::until("the flood to begin", || match flooder.sent() {
            0 => Err(format!("nothing is sent after {:?}", start.elapsed())),
            _ => Ok(()),
        });
        let (before, used_before) = (flooder.sent(), flooder.used());
        siege.disturb(|siege| siege.rest(order.calm));
        sent += flooder.sent() - before;
        used += flooder.used().saturating_sub(used_before);
        time += order.calm;
        siege.all_run();
        drop(flooder);
        siege.wait_for_more(super::WRITES_AFTER);
        siege.stay_calm(order.calm);
    }
    let rate = sent as f64 / time.as_secs_f64();
    let what = if flood == Flood::Valid { "answered" } else { "sent" };
    siege.note(format!("flood         {}, {rate:.0}/s {what}", flood.name()));
    siege.note(own_work(&siege, used, time));
    if flood == Flood::Valid {
        let all = siege.disturbed.per_second() + rate;
        let percent = 100.0 * all / siege.calm.per_second();
        siege.note(format!("all together  {all:.0} writes/s, {percent:.0} % of undisturbed"));
    }
    siege.end()
}

/// Reports which part of this machine's processors the flooding client used for its own signing and sending, and how
/// the flooded cluster compares with what an undisturbed one would do with the rest of the processors.
fn own_work(siege: &Siege, used: Duration, time: Duration) -> String {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let part = used.as_secs_f64() / (time.as_secs_f64() * processors as f64);
    let left = siege.calm.per_second() * (1.0 - part);
    format!(
        "own work      {:.0} % of this machine's processors; disturbed is {:.0} % of what the rest would do undisturbed",
        100.0 * part,
        100.0 * siege.disturbed.per_second() / left.max(1e-9)
    )
}
