//! `conclave lock` and `conclave elect` as their users stop, kill and cross them. Most clusters run Raft;
//! `manual/coordination.rs` has PBFT with its tokens, and the demonstration a lease that runs out.

use conclave_tests::{Cluster, Running, Setup, binaries, skipped, wait};
use rustix::process::{Pid, Signal, kill_process};
use std::cell::Cell;
use std::process::Command;

/// Starts a process that ignores SIGTERM, and that has left its parent, its session and its environment. That process
/// prints its id, that of the watchdog, and the lock's lease. Like the other scripts, it ends with the test's input.
const STUBBORN: &str = r#"trap "" TERM; exec 3<&0
(setsid env -i sh -c 'echo $$ $0 $1; read -r _' $PPID $CONCLAVE_LOCK_LEASE <&3 &); read -r _"#;

/// Dies of any signal. Its worker prints its id, and after SIGTERM cleans up until it is killed or the input ends.
const CLEANING: &str = r#"exec 3<&0
setsid sh -c 'trap "echo cleaning; read -r _; exit" TERM; cat <&3 & echo $$ $PPID; wait' <&3 & wait"#;

#[test]
fn a_command_runs_only_while_its_lock_is_held() {
    let cluster = Cluster::start_with(&Setup::raft());
    let users = Users { cluster: &cluster, started: Cell::new(0) };
    users.exit_codes();
    users.wait_in_line();
    users.lose_the_lock();
    users.elect();
    if Command::new("etcdctl").arg("version").output().is_err() {
        return skipped("a lock shared with etcdctl", "etcdctl is not installed");
    }
    users.share_with_etcdctl();
}

#[test]
fn after_a_signal_no_process_of_a_command_is_left() {
    let cluster = Cluster::start_with(&Setup::raft());
    let users = Users { cluster: &cluster, started: Cell::new(0) };
    users.clean_up();
    users.signal_nested_locks();
    users.pause_the_holder();
    users.kill_the_holder_with_its_watchdog();
    users.interrupt_a_watch();
    users.lose_the_lock_on_a_terminal();
}

#[test]
fn a_put_without_the_lease_does_not_block_a_lock() {
    let cluster = Cluster::start_with(&Setup::raft());
    let users = Users { cluster: &cluster, started: Cell::new(0) };
    let _holder = users.lock("a", "");
    let _waiter = users.lock("a", "");
    users.until_claims("a", 2);
    for key in users.output(&["get", "--prefix", "a/", "--keys-only"]).split_whitespace() {
        users.output(&["put", key, "ready"]);
        wait::until("the key to be attached again", || {
            let lease = users.output(&["lease", "timetolive", "--keys", &key[2..]]);
            if lease.contains(key) { Ok(()) } else { Err(lease) }
        });
        assert_eq!(users.output(&["get", key]), format!("{key}\nready\n"));
    }

    // The put comes when the key is gone, and creates it again.
    let mut late = users.lock("b", "");
    let key = late.prints("\n");
    late.signal(Signal::STOP);
    users.output(&["del", key.trim()]);
    users.output(&["put", key.trim(), "stopping"]);
    late.signal(Signal::CONT);
    assert_eq!(late.ends(), Some(5));
    users.until_claims("b", 0);
}

#[test]
fn a_home_can_write_while_200_of_its_commands_wait_for_a_lock() {
    let cluster = Cluster::start_with(&Setup::raft());
    let users = Users { cluster: &cluster, started: Cell::new(0) };
    let holder = users.lock("a", "");
    holder.prints("a/");
    let mut waiters = Vec::new();
    // The replicas share the processor with these processes and with other tests, so they start in groups.
    while waiters.len() < 200 {
        waiters.extend((0..20).map(|_| users.lock("a", "true")));
        users.until_claims("a", 1 + waiters.len());
    }
    assert_eq!(users.conclave(&["put", "result", "done"]).ends(), Some(0));
    holder.signal(Signal::TERM);
    for mut waiter in waiters {
        assert_eq!(waiter.ends(), Some(0));
    }
}

struct Users<'a> {
    cluster: &'a Cluster,
    started: Cell<usize>,
}

impl Users<'_> {
    fn exit_codes(&self) {
        let lock = |words: &[&str]| {
            self.cluster.conclave(0, &[&["lock", "--timeout=60s", "--ttl=10m"], words].concat())
        };
        let script = r#"echo "$CONCLAVE_LOCK_TOKEN ${CONCLAVE_LOCK_RECEIPT-none}"; exit 42"#;
        assert_eq!(lock(&["a", "--", "sh", "-c", script]).exits(42).stdout, "2 none\n");
        lock(&["a", "--", "/nonexistent"]).exits(6).says(&["cannot run /nonexistent"]);
        lock(&["", "--", "true"]).exits(3).says(&["the name is empty"]);
        let holder = self.lock("a", "");
        holder.prints("a/");
        lock(&["a", "--no-wait", "--", "true"])
            .exits(1)
            .says(&["somebody else holds the lock 'a'"]);
        self.until_claims("a", 1);
    }

    fn wait_in_line(&self) {
        let script = "trap 'echo closing; read -r _' TERM; echo began; while sleep 0.1; do :; done";
        let mut first = self.lock("b", script);
        first.prints("began");
        let mut second = self.lock("b", "echo second");
        self.until_claims("b", 2);
        let mut third = self.lock("b", "");
        self.until_claims("b", 3);

        second.signal(Signal::INT);
        assert_eq!((second.ends(), second.output()), (Some(5), String::new()));
        // The holder keeps the lock while its command cleans up.
        first.signal(Signal::TERM);
        first.prints("closing");
        self.until_claims("b", 2);
        assert_eq!(third.output(), "");
        first.signal(Signal::INT);
        assert_eq!(first.ends(), Some(130));
        third.prints("b/");
        third.signal(Signal::TERM);
        assert_eq!(third.ends(), Some(0));
        self.until_claims("b", 0);
    }

    fn lose_the_lock(&self) {
        for (name, code) in
            [("revoked", Some(5)), ("deleted", Some(5)), ("killed", None), ("unguarded", Some(6))]
        {
            let mut holder = self.lock(name, STUBBORN);
            let [process, watchdog, lease] = first_words(&holder);
            match name {
                "revoked" => drop(self.output(&["lease", "revoke", &lease])),
                "deleted" => drop(self.output(&["del", "--prefix", "deleted/"])),
                "unguarded" => kill(&watchdog),
                _ => holder.signal(Signal::KILL),
            }
            assert_eq!(holder.ends(), code, "{name}");
            assert!(code.is_none() || !is_running(&process), "{name}");
            until_dead(&process);
        }
    }

    fn clean_up(&self) {
        for (signal, code) in [(Some(Signal::TERM), 143), (Some(Signal::INT), 130), (None, 137)] {
            let mut holder = self.lock("e", CLEANING);
            let [worker, command] = first_words(&holder);
            signal.map_or_else(|| kill(&command), |signal| holder.signal(signal));
            holder.prints("cleaning");
            until_dead(&command);
            assert_eq!(
                self.conclave(&["lock", "e", "--ttl=10m", "--no-wait", "--", "true"]).ends(),
                Some(1)
            );
            kill(&worker);
            assert_eq!(holder.ends(), Some(code));
        }
        // Without a signal, a command may leave a server behind.
        let mut starter = self.lock("e", "exec 3<&0; cat <&3 & echo $!");
        let [server] = first_words(&starter);
        assert_eq!((starter.ends(), is_running(&server)), (Some(0), true));
    }

    /// If the inner `lock` got the signal twice, it would kill its command.
    fn signal_nested_locks(&self) {
        let (program, home) = (binaries::conclave(), self.cluster.client_home(0));
        let (program, home) = (program.to_string_lossy(), home.to_string_lossy());
        let outer =
            ["lock", "outer", "--ttl=10m", "--", &program, "--home", &home, "--timeout=60s"];
        let inner = ["lock", "inner", "--ttl=10m", "--", "sh", "-c", CLEANING];
        let mut holder = self.conclave(&[&outer[..], &inner].concat());
        let [worker] = first_words(&holder);
        holder.signal(Signal::TERM);
        holder.prints("cleaning");
        self.until_claims("inner", 1);
        self.until_claims("outer", 1);
        assert!(is_running(&worker));
        kill(&worker);
        assert_eq!((holder.ends(), holder.output().matches("cleaning").count()), (Some(143), 1));
    }

    fn kill_the_holder_with_its_watchdog(&self) {
        let script =
            format!("tail -f /dev/null --pid {} & echo $! $PPID; wait", std::process::id());
        let holder = self.lock("h", &format!("trap 'echo ready' INT; {script}; wait"));
        let [worker, watchdog] = first_words(&holder);
        // Once it forwards signals, `conclave` has finished starting the job.
        holder.signal(Signal::INT);
        holder.prints("ready");
        holder.signal(Signal::STOP);
        kill(&watchdog);
        holder.signal(Signal::KILL);
        until_dead(&worker);
    }

    fn pause_the_holder(&self) {
        // On a busy machine a short lease may end before the command has begun.
        let mut ttl_s = 1;
        let (mut holder, process) = wait::until("a command under a short lease", || {
            ttl_s *= 2;
            let (ttl, errors) = (format!("--ttl={ttl_s}s"), r#"exec "$@" 2>&1"#);
            let mut command = Command::new("sh");
            command.args(["-c", errors, "sh"]).arg(binaries::conclave());
            command.args(["lock", "f", &ttl, "--", "sh", "-c", STUBBORN]);
            let holder = self.start(command.env("CONCLAVE_HOME", self.cluster.client_home(0)));
            let [process] = first_words(&holder);
            if process.parse::<u32>().is_ok() {
                Ok((holder, process))
            } else {
                Err(holder.output())
            }
        });
        holder.signal(Signal::STOP);
        until_dead(&process);
        holder.signal(Signal::CONT);
        assert_eq!(holder.ends(), Some(5));
    }

    fn interrupt_a_watch(&self) {
        self.output(&["put", "watched", "value"]);
        // The input of this command is the value, so its worker ends with the test's process instead.
        let worker =
            format!("echo worker $$ .; exec tail -f /dev/null --pid {}", std::process::id());
        let script = format!("setsid sh -c '{worker}' & wait");
        for (signal, code) in [(Signal::TERM, Some(0)), (Signal::KILL, None)] {
            let mut watch =
                self.conclave(&["watch", "watched", "--rev=2", "--", "sh", "-c", &script]);
            let output = watch.prints(" .");
            watch.signal(signal);
            assert_eq!(watch.ends(), code);
            until_dead(output.split(' ').nth(1).expect("the worker's id"));
        }
    }

    fn lose_the_lock_on_a_terminal(&self) {
        let line = r#"exec "$PROGRAM" --timeout=60s lock g --ttl=10m -- sh -c "$JOB""#;
        let mut terminal = Command::new("script");
        terminal.args(["-qec", line, "/dev/null"]).env("SHELL", "/bin/sh");
        // The terminal closes with `conclave`, so the worker must not end with its input.
        let waiting = format!("exec tail -f /dev/null --pid {}", std::process::id());
        terminal.env("JOB", STUBBORN.replacen("read -r _", &waiting, 1));
        terminal
            .env("PROGRAM", binaries::conclave())
            .env("CONCLAVE_HOME", self.cluster.client_home(0));
        let mut holder = self.start(&mut terminal);
        let [process, _, lease] = first_words(&holder);
        self.output(&["lease", "revoke", &lease]);
        assert_eq!((holder.ends(), is_running(&process)), (Some(5), false));
    }

    fn elect(&self) {
        let listener = self.conclave(&["elect", "c", "--listen"]);
        let first = self.conclave(&["elect", "c", "one", "--ttl=10m"]);
        let one = listener.prints("one\n");
        let second = self.conclave(&["elect", "c", "two", "--ttl=10m"]);
        self.until_claims("c", 2);
        first.signal(Signal::INT);
        assert_eq!(listener.prints("two\n"), one + &second.prints("two\n"));
        let json = self.conclave(&["elect", "c", "--listen", "-w", "json"]);
        json.prints("two");
        second.signal(Signal::INT);
        json.prints(r#""key":null"#);
        assert!(listener.output().ends_with("two\n"));
    }

    fn share_with_etcdctl(&self) {
        let gateway = self.conclave(&["gateway", "--listen", "127.0.0.1:0", "--stop-on-eof"]);
        let serving = gateway.prints("\n");
        let url = serving.split_whitespace().last().expect("the gateway's URL");
        let ours = self.lock("d", "");
        ours.prints("d/");
        let mut etcdctl = Command::new("etcdctl");
        etcdctl.args(["--endpoints", url, "--dial-timeout=60s", "lock", "--ttl=600", "d"]);
        let theirs = self.start(&mut etcdctl);
        self.until_claims("d", 2);
        let ours_again = self.lock("d", "");
        self.until_claims("d", 3);
        assert_eq!(theirs.output(), "");
        ours.signal(Signal::TERM);
        theirs.prints("d/");
        self.until_claims("d", 2);
        assert_eq!(ours_again.output(), "");
        theirs.signal(Signal::TERM);
        ours_again.prints("d/");
    }

    /// Starts `conclave lock`, with a script unless that is empty. Its lease outlasts the test.
    fn lock(&self, name: &str, script: &str) -> Running {
        let command = if script.is_empty() { &[][..] } else { &["--", "sh", "-c", script] };
        self.conclave(&[&["lock", name, "--ttl=10m"], command].concat())
    }

    fn until_claims(&self, name: &str, count: usize) {
        wait::until(&format!("{count} claims on {name}"), || {
            let keys = self.output(&["get", "--prefix", &format!("{name}/"), "--count-only"]);
            if keys.trim() == count.to_string() { Ok(()) } else { Err(keys) }
        });
    }

    fn output(&self, words: &[&str]) -> String {
        self.cluster.conclave(1, &[&["--timeout=60s"], words].concat()).succeeds().stdout
    }

    fn conclave(&self, words: &[&str]) -> Running {
        let mut command = Command::new(binaries::conclave());
        command.arg("--home").arg(self.cluster.client_home(0)).arg("--timeout=60s").args(words);
        self.start(&mut command)
    }

    fn start(&self, command: &mut Command) -> Running {
        let number = self.started.replace(self.started.get() + 1);
        Running::start(command, self.cluster.scratch(&format!("{number}.out")))
    }
}

/// Waits for a program's first line, and returns the first words of it.
fn first_words<const N: usize>(program: &Running) -> [String; N] {
    let line = program.prints("\n");
    let mut words = line.split_whitespace();
    [(); N].map(|()| words.next().expect("enough words").to_owned())
}

fn kill(process: &str) {
    let id = process.parse().ok().and_then(Pid::from_raw).expect("the id of a process");
    kill_process(id, Signal::KILL).expect("a process of this test");
}

fn is_running(process: &str) -> bool {
    std::fs::read_to_string(format!("/proc/{process}/stat"))
        .is_ok_and(|stat| !stat.contains(") Z "))
}

fn until_dead(process: &str) {
    wait::until(&format!("process {process} to die"), || {
        if is_running(process) { Err("it runs".to_owned()) } else { Ok(()) }
    });
}
