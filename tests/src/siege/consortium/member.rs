//! An organization as its operator sees it: a replica and a gateway to keep running.

use super::organization::{DEADLINE, Organization};
use crate::node::Node;
use crate::proxy::behind;
use crate::shell::Shell;
use crate::{Running, wait};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// The way in which a member differs from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Plain,
    /// Its clients accept only what its own replica confirms.
    Independent,
    /// Its replica keeps blocks for seconds.
    Pruning,
    SlowLink,
}

/// An organization with a replica.
pub(super) struct Member {
    pub(super) organization: Arc<Organization>,
    /// The machine with the home `replica`.
    pub(super) server: Shell,
    pub(super) node: Node,
    pub(super) role: Role,
    /// The id of its present replica.
    pub(super) id: usize,
    /// A replica may rotate its key only once a day.
    pub(super) has_rotated: bool,
    host: Ipv4Addr,
    gateway: Option<Running>,
}

impl Member {
    pub(super) fn new(
        organization: Organization,
        server: Shell,
        host: Ipv4Addr,
        id: usize,
        role: Role,
    ) -> Self {
        let [.., http] = addresses(host);
        let (organization, node) =
            (Arc::new(organization), Node::new(server.path("replica"), http));
        Self { organization, server, node, role, id, has_rotated: false, host, gateway: None }
    }

    /// Adapts a new home to the proxies and to the member's role.
    pub(super) fn configure(&self) {
        let [peers, clients, _] = addresses(self.host).map(behind);
        let set = |line: &str| self.server.run(&format!("sed -i '1i {line}' replica/node.toml"));
        set(&format!("listen_address = \"{peers}\""));
        set(&format!("client_listen_address = \"{clients}\""));
        match self.role {
            Role::Independent => self.hand_out_own_replicas(),
            Role::Pruning => {
                let archive = ["archive = \"../archive\"", "archive_minutes = 0.05"];
                archive
                    .into_iter()
                    .chain(["keep_hours = 0.002", "snapshot_after_mb = 0"])
                    .for_each(|line| drop(set(line)));
                self.server.run("conclave-node archive init --home replica");
            }
            Role::Plain | Role::SlowLink => {}
        }
    }

    /// Makes the replica independent, and tells all homes on the workstation its keys.
    pub(super) fn hand_out_own_replicas(&self) {
        self.server
            .run("conclave-node independent --home replica; cp replica/own-replicas exchange");
        // The rename keeps a command that starts meanwhile from reading half a file.
        self.organization.workstation.run(
            "for file in */client.toml; do cp exchange/own-replicas .; mv own-replicas $(dirname $file); done",
        );
    }

    /// Runs `stop`, which ends the replica and may change its home. Then starts it, and waits until it is ready.
    pub(super) fn restart_after(&mut self, stop: impl FnOnce(&mut Self)) {
        let (organization, role) = (Arc::clone(&self.organization), self.role);
        let restart = || {
            stop(self);
            self.node.start();
            self.wait_ready();
        };
        // All other organizations have to be served without their replica.
        if role == Role::Independent {
            organization.timeline.outage(&organization.name, restart);
        } else {
            restart();
        }
    }

    pub(super) fn wait_ready(&mut self) {
        let name = &self.organization.name;
        wait::until_within(DEADLINE, &format!("the replica of {name} to be ready"), || {
            assert_eq!(self.node.ended(), None, "the replica of {name} has ended");
            self.node.ready()
        });
    }

    /// Whether the replica has reached this height, and has all earlier blocks unless it prunes.
    pub(super) fn has_blocks_up_to(&self, height: u64) -> Result<(), String> {
        let (first, last) =
            (self.node.status_number("first_block")?, self.node.status_number("height")?);
        if last >= height && (first == 1 || self.role == Role::Pruning) {
            return Ok(());
        }
        Err(format!("{} has the blocks {first} to {last}", self.organization.name))
    }

    /// Kills the gateway with the requests that it has in flight.
    pub(super) fn kill_gateway(&mut self) {
        *self.organization.gateway.lock() = None;
        self.gateway = None;
    }

    /// Starts the gateway. Its timeout is short, so that callers meet unknown outcomes and need their idempotency keys.
    pub(super) fn start_gateway(&mut self) {
        let workstation = &self.organization.workstation;
        let line = "conclave --home gateway --timeout 2s gateway --allow-calls --log-writes --stop-on-eof \
                    --listen $HOST:0 2>>gateway.log";
        let gateway = self.gateway.insert(workstation.spawn(line, workstation.path("gateway.out")));
        let serving = gateway.prints("\n");
        let (_, address) = serving.trim().rsplit_once("http://").expect("the gateway's URL");
        *self.organization.gateway.lock() = Some(address.parse().expect("an address"));
    }

    pub(super) fn restart_gateway(&mut self) {
        let organization = Arc::clone(&self.organization);
        organization.timeline.outage(&organization.name, || {
            self.kill_gateway();
            self.start_gateway();
        });
    }
}

/// The default addresses of a server for peers, clients and HTTP.
pub(super) fn addresses(host: Ipv4Addr) -> [SocketAddr; 3] {
    [0, 1, 2].map(|offset| (host, crate::cluster::BASE_PORT + offset).into())
}
