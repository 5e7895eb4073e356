//! Gives each server of one machine an uplink of its own, with the kernel's traffic control.
//!
//! The program first moves into a network namespace of its own, so it never touches the machine's interfaces. All servers use that
//! namespace's loopback device, and a packet belongs to the process whose socket it comes from. Clients are not limited.

use conclave_client::cli::output::Failure;
use conclave_config::ExitCode;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddrV4;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

use super::program::output_of;

/// The rate of each uplink.
pub(super) const MBIT: u32 = 10;

/// The time that a router's queue holds, in milliseconds.
const QUEUE_MS: u32 = 100;

/// The time between two looks for new sockets.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);

/// The variable that tells the program that it has moved.
const HAS_MOVED: &str = "CONCLAVE_COMPARE_IN_NAMESPACE";

/// Starts this program again in a new network namespace, unless that has happened. It then returns only with an error.
pub(super) fn enter_namespace() -> Result<(), Failure> {
    if std::env::var_os(HAS_MOVED).is_some() {
        return run("ip", "link set lo up").map(drop);
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net"]);
        command
    };
    output_of(unshare().arg("true")).and_then(|_| run("tc", "-Version")).map_err(|why| {
        let message = format!("limited links need iproute2 and user namespaces: {why}");
        Failure::new(ExitCode::Error, message)
    })?;
    let program = std::env::current_exe().unwrap_or_default();
    let error = unshare().arg(&program).args(std::env::args_os().skip(1)).env(HAS_MOVED, "").exec();
    Err(Failure::file("run", &program, &error))
}

/// The uplinks of one cluster, until this is dropped.
pub(super) struct Uplinks;

impl Uplinks {
    /// Prepares the device. That has to precede the servers' connections, which choose the size of their packets.
    pub(super) fn new() -> Result<Self, Failure> {
        run("ip", "link set lo mtu 1500")?;
        run("tc", "qdisc add dev lo root handle 1: htb")?;
        Ok(Self)
    }

    /// Limits these processes, and goes on to do so with the sockets that they open later.
    pub(super) async fn limit(&self, processes: &[u32]) -> Result<Infallible, Failure> {
        let class = |place: usize| format!("1:{:x}", place + 1);
        let (burst, queue) = (2_000 * MBIT, 125 * MBIT * QUEUE_MS);
        for class in (0..processes.len()).map(class) {
            run(
                "tc",
                &format!("class add dev lo parent 1: classid {class} htb rate 10gbit quantum 1500"),
            )?;
            // Unlike a plain queue, tbf splits the kernel's bundles of packets, which no router would see or drop whole.
            run(
                "tc",
                &format!(
                    "qdisc add dev lo parent {class} tbf rate {MBIT}mbit burst {burst} limit {queue}"
                ),
            )?;
        }
        let mut known = BTreeSet::new();
        loop {
            for (process, socket) in run("ss", "-4Hanptu")?.lines().filter_map(owner_and_address) {
                if let Some(place) = processes.iter().position(|it| *it == process)
                    && known.insert(socket)
                {
                    let bits = if socket.ip().is_unspecified() { 0 } else { 32 };
                    let source = format!(
                        "match ip src {}/{bits} match ip sport {} 0xffff",
                        socket.ip(),
                        socket.port()
                    );
                    run(
                        "tc",
                        &format!(
                            "filter add dev lo parent 1: prio 1 protocol ip u32 {source} flowid {}",
                            class(place)
                        ),
                    )?;
                }
            }
            tokio::time::sleep(SCAN_INTERVAL).await;
        }
    }
}

impl Drop for Uplinks {
    fn drop(&mut self) {
        let removed = run("tc", "qdisc del dev lo root");
        if let Err(failure) = removed.and_then(|_| run("ip", "link set lo mtu 65536")) {
            eprintln!("note: the links stay limited: {failure}");
        }
    }
}

/// The process and the local address in a line of `ss`.
fn owner_and_address(line: &str) -> Option<(u32, SocketAddrV4)> {
    let process = line.split_once("pid=")?.1.split_once(',')?.0.parse().ok()?;
    Some((process, line.split_whitespace().nth(4)?.parse().ok()?))
}

/// Runs a program of iproute2, which Debian keeps outside a user's path.
fn run(program: &str, arguments: &str) -> Result<String, Failure> {
    let path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default());
    output_of(Command::new(program).env("PATH", path).args(arguments.split(' ')))
}
