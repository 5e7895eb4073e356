//! The table of limits in `docs/reference/http-routes.md`, tried on the gateway, the console and a replica.

mod raw;
mod sizes;
mod stalls;

use crate::sealed::sh;
use conclave_tests::shell::Shell;
use conclave_tests::{Cluster, Running};
use std::net::SocketAddr;

/// A server of `conclave`, with the addresses that it has printed.
struct Server {
    process: Running,
    addresses: Vec<SocketAddr>,
}

impl Server {
    /// Runs a command of the first client, which may open so many files, and waits for so many URLs.
    fn start(cluster: &Cluster, files: usize, command: &str, urls: usize) -> Self {
        let line = format!(
            "sh -c 'ulimit -n {files}; exec conclave --home net/client0 --timeout 60s {command}'"
        );
        let output = cluster.scratch(&format!("{:016x}.out", rand::random::<u64>()));
        let process = Shell::new(cluster.scratch(""), "").spawn(&line, output);
        let printed = process.prints("\n");
        let hosts = printed.split("://").skip(1).filter_map(|it| it.split(['/', '\n']).next());
        let addresses = Vec::from_iter(hosts.map(|it| it.parse().expect("an address")));
        assert_eq!(addresses.len(), urls, "{printed}");
        Self { process, addresses }
    }

    /// A gateway with a port for clients and one for probes.
    fn gateway(cluster: &Cluster, files: usize, options: &str) -> Self {
        let ports = "--listen 127.0.0.1:0 --listen-metrics 127.0.0.1:0";
        Self::start(cluster, files, &format!("gateway --stop-on-eof {ports} {options}"), 2)
    }

    /// A gateway that needs TLS, with the options that curl needs for it.
    fn gateway_with_tls(cluster: &Cluster, files: usize) -> (Self, &'static str) {
        let new = "openssl req -x509 -newkey ed25519 -nodes";
        let script = format!(
            "{new} -subj /CN=ca -keyout ca.pem -out ca.pem
            {new} -subj /CN=both -keyout both.pem -out both.pem -CA ca.pem \
                -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
        );
        sh(cluster, &script).succeeds();
        let options = "--cert-file both.pem --key-file both.pem --trusted-ca-file ca.pem";
        (Self::gateway(cluster, files, options), "--cacert ca.pem --cert both.pem")
    }

    fn console(cluster: &Cluster, files: usize) -> Self {
        Self::start(cluster, files, "view --listen 127.0.0.1:0", 1)
    }

    /// The first URL that it has printed.
    fn url(&self) -> String {
        let printed = self.process.output();
        printed.split_whitespace().find(|it| it.contains("://")).expect("a URL").to_owned()
    }
}
