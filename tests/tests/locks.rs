//! `conclave lock` and `conclave elect` as their users stop, kill and cross them. This cluster runs Raft;
//! `manual/coordination.rs` has PBFT with its tokens, and the demonstration a lease that runs out.

use conclave_tests::{Cluster, Running, Setup, binaries, skipped, wait};
use rustix::process::Signal;
use std::cell::Cell;
use std::process::Command;

/// Starts a process that ignores SIGTERM, prints its id and the lock's lease, and waits for it.
const STUBBORN: &str = r#"trap "" TERM; sleep 600 & echo "$! $CONCLAVE_LOCK_LEASE"; wait"#;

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
        for (name, code) in [("revoked", Some(5)), ("deleted", Some(5)), ("killed", None)] {
            // `timeout` moves to a process group of its own.
            let moving = format!("exec timeout 600 sh -c '{STUBBORN}'");
            let mut holder = self.lock(name, if name == "deleted" { &moving } else { STUBBORN });
            let line = holder.prints("\n");
            let (process, lease) = line.trim().split_once(' ').expect("two words");
            match name {
                "revoked" => drop(self.output(&["lease", "revoke", lease])),
                "deleted" => drop(self.output(&["del", "--prefix", "deleted/"])),
                _ => holder.signal(Signal::KILL),
            }
            assert_eq!(holder.ends(), code, "{name}");
            wait::until(&format!("the process under the lock {name} to die"), || {
                let status = std::fs::read_to_string(format!("/proc/{process}/stat"));
                status.ok().filter(|status| !status.contains(") Z ")).map_or(Ok(()), Err)
            });
        }
    }

    fn elect(&self) {
        let listener = self.conclave(&["elect", "c", "--listen"]);
        let first = self.conclave(&["elect", "c", "one", "--ttl=10m"]);
        let one = listener.prints("one\n");
        let second = self.conclave(&["elect", "c", "two", "--ttl=10m"]);
        self.until_claims("c", 2);
        first.signal(Signal::INT);
        assert_eq!(listener.prints("two\n"), one + &second.prints("two\n"));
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
