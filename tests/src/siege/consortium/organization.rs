//! An organization as its programs and people see it: a gateway, and commands on a workstation.

use super::timeline::Timeline;
use crate::shell::Shell;
use crate::{CommandOutcome, http, wait};
use parking_lot::{Mutex, RwLock};
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The time after which a request or a replica counts as hung. A replica may have to fetch the whole ledger in it.
pub(super) const DEADLINE: Duration = Duration::from_secs(170);

/// The side of a member that the loads share with the steps.
pub(super) struct Organization {
    pub(super) name: String,
    /// The machine with the homes `owner`, `client` and `gateway`.
    pub(super) workstation: Shell,
    /// The gateway's address, which changes with each start.
    pub(super) gateway: Mutex<Option<SocketAddr>>,
    pub(super) timeline: Arc<Timeline>,
    /// Each running command holds this for reading.
    commands: RwLock<()>,
}

impl Organization {
    pub(super) fn new(name: &str, workstation: Shell, timeline: Arc<Timeline>) -> Self {
        let (gateway, commands) = Default::default();
        Self { name: name.to_owned(), workstation, gateway, timeline, commands }
    }

    /// Runs `conclave` as the owner, which must succeed.
    #[track_caller]
    pub(super) fn owner(&self, arguments: &str) -> CommandOutcome {
        self.workstation.run(&format!("conclave --home owner {arguments}"))
    }

    /// Runs `conclave` as the first client, and records the wait.
    pub(super) fn command(&self, arguments: &str) -> CommandOutcome {
        let _running = self.commands.read();
        let what = arguments.split(' ').next().unwrap_or_default();
        self.timed(&format!("`conclave {what}`"), || self.conclave("client", arguments))
    }

    /// Runs a command whose time says nothing about the cluster, because it waits for others or reads a great deal.
    pub(super) fn long_command(&self, home: &str, arguments: &str) -> CommandOutcome {
        let _running = self.commands.read();
        self.conclave(home, arguments)
    }

    /// Waits for the commands that run now. A command reads its home only when it starts.
    pub(super) fn wait_for_commands(&self) {
        drop(self.commands.write());
    }

    /// Runs `work` while no command runs.
    pub(super) fn without_commands(&self, work: impl FnOnce()) {
        let _held_back = self.commands.write();
        work();
    }

    /// The entries under a prefix, as `get` prints them.
    pub(super) fn entries(&self, prefix: &str) -> Vec<Value> {
        let found = self.long_command("client", &format!("get {prefix} --prefix -w json"));
        serde_json::from_value(found.succeeds().json()["entries"].take()).expect("a list")
    }

    /// Posts to a route of the gateway until the outcome is settled, as `docs/use/http.md` asks, and records the wait.
    /// Returns the response, which is an error if the application has refused.
    pub(super) fn post(
        &self,
        route: &str,
        key: Option<&str>,
        body: &Value,
    ) -> Result<Value, Value> {
        let (path, body) = (format!("/conclave/v1/{route}"), body.to_string());
        self.settle(key.unwrap_or(route), |address| match key {
            Some(key) => http::post_once(address, &path, key, &body),
            None => http::post(address, &path, &body),
        })
    }

    /// As [`Self::post`], for any request that is safe to repeat. A condition that does not hold is an error too.
    pub(super) fn settle(
        &self,
        what: &str,
        send: impl Fn(SocketAddr) -> Result<(u16, String), String>,
    ) -> Result<Value, Value> {
        let attempt = || {
            let address = self.gateway.lock().ok_or("the gateway is down")?;
            let (status, text) = send(address)?;
            let response = text.parse::<Value>().map_err(|_| format!("cut short: {text}"))?;
            match status {
                200 => Ok(Ok(response)),
                412 | 422 => Ok(Err(response)),
                // 403 lasts from the revocation of a gateway's key until it runs with the next one.
                403 | 429 | 503 | 504 => Err(text),
                _ => panic!("{} got {status} for {what}: {text}", self.name),
            }
        };
        self.timed(what, || wait::until_within(DEADLINE, what, attempt))
    }

    /// Makes the home of another writer and registers it. Its public key is in the file `public` there.
    pub(super) fn add_client(&self, home: &str, prefix: &str) {
        self.workstation.run(&format!(
            "conclave --home owner members --save members.json
            key=$(conclave init --genesis genesis.toml --members members.json --organization $ORG --home {home})
            echo $key >{home}/public
            [ ! -e owner/own-replicas ] || cp owner/own-replicas {home}
            conclave --home owner clients add {home}/client.join --role writer --prefix {prefix} --calls bank,invoices"
        ));
    }

    fn conclave(&self, home: &str, arguments: &str) -> CommandOutcome {
        self.workstation
            .attempt(&format!("exec conclave --home {home} --timeout {DEADLINE:?} {arguments}"))
    }

    fn timed<T>(&self, what: &str, request: impl FnOnce() -> T) -> T {
        let start = self.timeline.now();
        let result = request();
        self.timeline.waited(&self.name, what, start..self.timeline.now());
        result
    }
}
