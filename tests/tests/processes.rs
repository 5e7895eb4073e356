//! A replica as a process among others: terminals that close, logs that nobody reads, limits, service managers.

use conclave_tests::cluster::Setup;
use conclave_tests::machine::Machine;
use conclave_tests::{Cluster, http, wait};
use rustix::process::Signal;
use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

/// Bytes that a pipe holds on Linux.
const PIPE: usize = 64 << 10;

/// The exit code of a process that was interrupted.
const INTERRUPTED: i32 = 5;

/// The exit code of a process whose disk failed.
const IO: i32 = 6;

#[test]
fn a_log_that_nobody_reads_blocks_no_replica() {
    let mut cluster = Cluster::generate(&Setup::default());
    let full = OpenOptions::new().write(true).open("/dev/full").expect("every Linux has /dev/full");
    let (unread, mut stuck) = std::io::pipe().expect("a pipe");
    stuck.write_all(&[b'.'; PIPE]).expect("as much as a pipe holds");
    let (_, broken) = std::io::pipe().expect("a pipe");
    cluster.nodes[0].start_with_log(full);
    cluster.nodes[1].start_with_log(stuck);
    cluster.nodes[2].start_with_log(broken);
    cluster.nodes[3].start_from_shell("exec 2>&-");
    cluster.wait_ready();
    cluster.conclave(0, &["put", "log", "full"]).succeeds();
    cluster.stop_all();
    drop(unread);
}

#[test]
fn a_replica_that_fails_ends_although_nobody_reads_its_log() {
    let mut cluster = Cluster::generate(&Setup::default());
    fs::remove_file(cluster.nodes[0].home.join("node.toml")).expect("a configuration");
    let (unread, mut stuck) = std::io::pipe().expect("a pipe");
    stuck.write_all(&[b'.'; PIPE]).expect("as much as a pipe holds");
    cluster.nodes[0].start_with_log(stuck);
    let status = cluster.nodes[0].wait_for_exit();
    assert!(!status.success(), "{status}");
    drop(unread);
}

#[test]
fn a_terminal_that_closes_stops_a_replica_unless_the_replica_ignores_sighup() {
    let mut cluster = Cluster::generate(&Setup::default());
    cluster.nodes[2].start_from_shell("trap '' HUP");
    // Where the tests run under `nohup`, the replica would inherit that SIGHUP is ignored.
    cluster.nodes[3].start_from_shell("exec env --default-signal=HUP \"$0\" \"$@\"");
    cluster.start_all();
    cluster.wait_ready();
    cluster.nodes[2].signal(Signal::HUP);
    cluster.nodes[3].signal(Signal::HUP);
    let status = cluster.nodes[3].wait_for_exit();
    assert!(status.success(), "{status}");
    cluster.conclave(0, &["put", "terminal", "closed"]).succeeds();
    assert_eq!(cluster.nodes[2].ended(), None, "a replica that ignores SIGHUP runs on");
    cluster.nodes[3].start();
    wait::until("the replica to be back", || cluster.nodes[3].ready());
}

#[test]
fn a_second_interrupt_ends_a_replica_that_takes_long_to_stop() {
    // A leader that stops waits as long as this timeout for another replica to take over, and none is there.
    let mut cluster = Cluster::start_with(&Setup::raft().limit("view_change_timeout_ms", 3000));
    let leader = cluster.primary();
    for other in (0..3).filter(|other| *other != leader) {
        cluster.nodes[other].kill();
    }
    cluster.nodes[leader].signal(Signal::INT);
    wait::until("the leader to stop", || {
        let stopping = cluster.nodes[leader].log_text().contains("stopping");
        stopping.then_some(()).ok_or_else(|| "it does not say so".to_owned())
    });
    cluster.nodes[leader].signal(Signal::INT);
    let status = cluster.nodes[leader].wait_for_exit();
    assert_eq!(status.code(), Some(INTERRUPTED), "{status}");
    cluster.start_all();
    cluster.wait_ready();
}

#[test]
fn a_second_interrupt_ends_a_replica_whose_disk_hangs_while_it_stops() {
    let mut cluster = Cluster::generate(&Setup::default());
    let hangs = cluster.scratch("hangs");
    // RocksDB's background threads write these files.
    let hanging = Some(("/data/ledger/*.sst", hangs.clone()));
    Machine { hanging, ..Machine::default() }.start(&mut cluster.nodes[0]);
    cluster.start_all();
    cluster.wait_ready();
    cluster.conclave(0, &["put", "disk", "hangs"]).succeeds();
    File::create(&hangs).expect("our own file");
    let tables = |cluster: &Cluster| {
        let files =
            fs::read_dir(cluster.nodes[0].data().join("ledger")).expect("the ledger is there");
        let names = files.map(|file| file.expect("an entry").file_name());
        names.filter(|name| name.to_string_lossy().ends_with(".sst")).count()
    };
    let before = tables(&cluster);
    cluster.nodes[0].signal(Signal::TERM);
    wait::until("the replica to flush its ledger", || match tables(&cluster) {
        now if now > before => Ok(()),
        now => Err(format!("{now} files")),
    });
    let reason = cluster.nodes[0].ready().expect_err("a replica that is stopping is not ready");
    assert!(reason.contains("this replica is stopping"), "{reason}");
    assert_eq!(cluster.nodes[0].ended(), None, "the replica runs until its ledger is on the disk");
    cluster.nodes[0].signal(Signal::TERM);
    // It ends with an exit code, or by a signal.
    let status = cluster.nodes[0].wait_for_exit();
    assert!(!status.success(), "{status}");
    fs::remove_file(&hangs).expect("our own file");
    cluster.nodes[0].start();
    cluster.wait_ready();
}

#[test]
fn a_replica_whose_disk_is_full_says_what_to_do_and_goes_on_once_there_is_room() {
    let mut cluster = Cluster::generate(&Setup::default());
    let full = cluster.scratch("full");
    Machine { full: Some(full.clone()), ..Machine::default() }.start(&mut cluster.nodes[2]);
    cluster.start_all();
    cluster.wait_ready();
    File::create(&full).expect("our own file");
    cluster.conclave(0, &["put", "disk", "full"]).succeeds();
    let status = cluster.nodes[2].wait_for_exit();
    assert_eq!(status.code(), Some(IO), "{status}");
    let log = cluster.nodes[2].log_text();
    // The last lines of the log may be lost with the process, so the error message on stderr has to say it.
    let told = log.lines().find(|line| line.starts_with("conclave-node: "));
    assert!(told.is_some_and(|line| line.contains("free up disk space (df -h)")), "{log}");
    cluster.conclave(0, &["put", "others", "go on"]).succeeds();
    fs::remove_file(&full).expect("our own file");
    cluster.nodes[2].start();
    cluster.wait_ready();
}

#[test]
fn a_replica_takes_as_many_open_files_as_it_may() {
    let mut cluster = Cluster::generate(&Setup::default());
    cluster.nodes[0].start_from_shell("ulimit -Sn 64; ulimit -Hn 4000");
    cluster.nodes[1].start_from_shell("ulimit -n 512");
    cluster.start_all();
    cluster.wait_ready();
    assert_eq!(cluster.nodes[0].metric("process_max_fds"), Ok(4000.0));
    assert!(cluster.nodes[0].metric("process_open_fds").expect("the replica answers") > 0.0);
    let warns = |node: usize| cluster.nodes[node].log_text().contains("raise LimitNOFILE");
    assert_eq!([warns(0), warns(1)], [false, true]);
}

#[test]
fn a_service_manager_hears_when_a_replica_serves_and_when_it_stops() {
    let mut cluster = Cluster::generate(&Setup::default());
    let path = cluster.scratch("notify");
    let manager = UnixDatagram::bind(&path).expect("a socket in our own directory");
    manager.set_read_timeout(Some(Duration::from_secs(60))).expect("a time");
    let hear = || {
        let mut told = [0; 256];
        let length = manager.recv(&mut told).expect("a word in time");
        String::from_utf8_lossy(&told[..length]).trim().to_owned()
    };
    // The replica reports READY before the others run: a manager that starts them one after the other would otherwise
    // wait for ever.
    cluster.nodes[0].start_from_shell(&format!("export NOTIFY_SOCKET='{}'", path.display()));
    assert_eq!(hear(), "READY=1");
    assert_eq!(http::get(cluster.nodes[0].http, "/livez").map(|(code, _)| code), Ok(200));
    cluster.nodes[0].stop();
    assert_eq!(hear(), "STOPPING=1");
}

#[test]
fn a_replica_is_ready_as_long_as_a_quorum_can_decide() {
    let mut cluster = Cluster::generate(&Setup::default());
    let lacks_a_quorum = |cluster: &Cluster, node: usize, connected: &str| {
        wait::until("the lack of a quorum to be told", || match cluster.nodes[node].ready() {
            Err(reason) if reason.contains(connected) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    };
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    lacks_a_quorum(&cluster, 0, "2 of 4 replicas are connected");
    assert_eq!(cluster.nodes[0].metric("conclave_ready"), Ok(0.0));
    cluster.nodes[2].start();
    cluster.wait_ready();
    assert_eq!(cluster.nodes[0].metric("conclave_ready"), Ok(1.0));
    cluster.nodes[2].kill();
    lacks_a_quorum(&cluster, 0, "2 of 4 replicas are connected");
    lacks_a_quorum(&cluster, 1, "2 of 4 replicas are connected");
}
