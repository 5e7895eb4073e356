//! The gateway's JSON routes and the Python client, on real replicas. The checks are in `tests/python`.

use conclave_tests::{Cluster, Running, Setup, command, wait};
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::invoices::{self, drafts, gateway};
use crate::sealed::sh;

/// Python, with the package of this checkout and its dependencies.
pub(crate) fn program() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../verifier/python")
}

/// A cluster with twenty accepted invoices of acme, which has seals with the bank initech.
fn start() -> Cluster {
    let cluster = invoices::start(Setup::default());
    let ids = Vec::from_iter((0..20).map(|number| format!("acme/{number}")));
    let script = format!(
        "client 0 call invoices '{}'; client 1 call invoices '{}'
        for i in 0 2 0; do owner $i sealed setup --out net/client$i --public open/; done",
        drafts(0..20, 1 << 50),
        serde_json::json!({"accept": ids})
    );
    sh(&cluster, &script).succeeds();
    cluster
}

#[test]
fn the_routes_and_the_client_do_what_the_manual_says() {
    let cluster = start();
    let served = [0, 2, 3].map(|client| gateway(&cluster, client, "127.0.0.1:0"));
    let mut arguments =
        vec!["python/client.py".to_owned(), cluster.genesis().display().to_string()];
    arguments.extend(served.iter().map(|(_, address)| format!("http://{address}")));
    command::run(&program(), arguments).succeeds().says(&["\nOK"]);
}

#[test]
fn each_call_runs_once_and_no_event_is_missed_while_the_leader_and_the_gateway_are_killed() {
    let mut cluster = start();
    // The address is this cluster's own, so nothing else takes the port while the gateway is away.
    let (mut served, address) = gateway(&cluster, 0, &format!("{}:0", cluster.nodes[0].http.ip()));
    let stop = cluster.scratch("stop");
    let mut command = Command::new(program());
    command
        .arg("python/outages.py")
        .arg(cluster.genesis())
        .arg(format!("http://{address}"))
        .arg(&stop);
    let mut script = Running::start(&mut command, cluster.scratch("python.out"));
    let goes_on = || {
        let before = script.output().lines().count();
        wait::until("twenty more requests", || {
            let output = script.output();
            if output.lines().count() >= before + 20 { Ok(()) } else { Err(output) }
        });
    };
    for round in 0..6 {
        goes_on();
        let leader = (round % 3 == 0).then(|| cluster.primary());
        leader.into_iter().for_each(|id| cluster.nodes[id].kill());
        served.signal(Signal::KILL);
        served.ends();
        served = gateway(&cluster, 0, &address.to_string()).0;
        goes_on();
        leader.into_iter().for_each(|id| cluster.nodes[id].start());
        cluster.wait_ready();
    }
    std::fs::write(stop, "").expect("our own directory");
    assert_eq!(script.ends(), Some(0), "{}", script.output());
}
