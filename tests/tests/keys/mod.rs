//! Keys of clients and owners under a passphrase and in a real `ssh-agent`.

mod agent;
mod passphrase;

use conclave_tests::command::{self, CommandOutcome};
use conclave_tests::{Cluster, Running, binaries, wait};
use std::fs;
use std::path::Path;
use std::process::Command;

const INIT: &str = "conclave init --genesis $GENESIS --organization acme";

/// A shell in the cluster's scratch directory, with no terminal and nothing of the developer's environment or agent.
struct User {
    cluster: Cluster,
}

impl User {
    fn new(cluster: Cluster) -> Self {
        let user = Self { cluster };
        user.run("echo 'correct horse ü' > right; echo battery > other").succeeds();
        user.run("printf '#!/bin/sh\\ncat right\\n' > askpass; chmod +x askpass").succeeds();
        user
    }

    #[track_caller]
    fn run(&self, line: &str) -> CommandOutcome {
        command::run(Path::new("env"), self.arguments(line))
    }

    /// Runs a line on a terminal of its own, on which this is typed.
    #[track_caller]
    fn types(&self, line: &str, typed: &str) -> CommandOutcome {
        let arguments = self.arguments(&format!("script -qec '{line}' /dev/null"));
        command::run_with_input(Path::new("env"), arguments, typed, wait::DEADLINE)
    }

    /// Starts a program, and waits for its first line.
    fn start(&self, name: &str, line: &str) -> Running {
        let mut command = Command::new("env");
        command.args(self.arguments(&format!("exec {line}")));
        let running = Running::start(&mut command, self.cluster.scratch(&format!("{name}.out")));
        running.prints("\n");
        running
    }

    /// Requires a failure with one sentence.
    #[track_caller]
    fn is_refused(&self, line: &str, code: i32, cause: &str) {
        let outcome = self.run(line).exits(code).says(&[cause]);
        assert_eq!((outcome.stderr.lines().count(), &*outcome.stdout), (1, ""), "{outcome:?}");
    }

    /// The text of the client's key file.
    fn key(&self) -> String {
        fs::read_to_string(self.cluster.client_home(0).join("key")).expect("our own file")
    }

    /// Uses the homes of a client and an owner for commands, a token, the gateway, and a vote in the console.
    fn uses_both_homes(&self, conclave: &str) {
        let run = |words: &str| self.run(&format!("{conclave} {words}")).succeeds().stdout;
        self.cluster.wait_owned();
        run("put berth taken");
        assert!(run("get berth").contains("taken"));
        run("lock crane --ttl 60m -- sh -c 'cp $CONCLAVE_LOCK_RECEIPT token'");
        run("token verify token --lock crane --genesis $GENESIS --strict");

        let _gateway = self.start("gateway", &format!("{conclave} gateway --socket gateway.sock"));
        let put = r#"http://localhost/v3/kv/put -d '{"key":"aw==","value":"c2hpcA=="}'"#;
        self.run(&format!("curl -fsS --unix-socket gateway.sock {put}")).succeeds();
        assert!(run("get k").contains("ship"));

        run("--home $OWNER propose limit in_flight_max=5");
        let id = self.cluster.owner(1, &["propose", "limit", "in_flight_max=4"]).succeeds().stdout;
        let id = id.trim();
        self.cluster.owner(2, &["approve", id]).succeeds();
        let open = run("proposals -w json");
        let id = open.split('"').find(|it| it.starts_with(id)).expect("the proposal is open");
        let view =
            self.start("view", &format!("{conclave} view --listen 127.0.0.1:0 --owner $OWNER"));
        let url = view.output().trim().to_owned();
        let host = url.split('/').nth(2).expect("an address");
        let headers = format!("-H 'Origin: http://{host}' -H 'Content-Type: application/json'");
        let vote = self.run(&format!(r#"curl -sS {headers} {url}approve -d '{{"id":"{id}"}}'"#));
        assert!(vote.json()["height"].is_u64(), "{vote:?}");
    }

    fn arguments(&self, line: &str) -> Vec<String> {
        let cluster = &self.cluster;
        let programs = binaries::conclave().with_file_name("");
        let path = std::env::var("PATH").expect("tests run with a PATH");
        let variables = [
            ("PATH", format!("{}:{path}", programs.display()).into()),
            ("TMPDIR", cluster.scratch("")),
            ("GENESIS", cluster.genesis()),
            ("NODE", cluster.nodes[0].home.clone()),
            ("OWNER", cluster.nodes[0].home.join("owner")),
            ("CONCLAVE_HOME", cluster.client_home(0)),
            ("CONCLAVE_TIMEOUT", "60s".into()),
            ("SSH_AUTH_SOCK", cluster.scratch("agent.sock")),
            ("SSH_ASKPASS", cluster.scratch("askpass")),
            ("SSH_ASKPASS_REQUIRE", "force".into()),
        ];
        let mut words = vec!["-i".to_owned(), format!("--chdir={}", cluster.scratch("").display())];
        words.extend(variables.map(|(name, value)| format!("{name}={}", value.display())));
        words.extend(["setsid", "sh", "-ec", line].map(str::to_owned));
        words
    }
}
