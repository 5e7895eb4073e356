//! Runs the commands of `docs/use/coordination.md`, and the examples of the library.

#[path = "../../../client/examples/coordination/election.rs"]
mod election;
#[path = "../../../client/examples/coordination/lease.rs"]
mod lease;
#[path = "../../../client/examples/coordination/lock.rs"]
mod lock;
#[path = "../../../client/examples/coordination/watch.rs"]
mod watch;

use super::page;
use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_tests::shell::{Shell, blocks, matches};
use conclave_tests::{Cluster, binaries, command, wait};
use std::fs;

#[test]
fn the_commands_of_the_manual_and_the_examples_of_the_library_work() {
    let cluster = Cluster::start();
    commands(&cluster);
    forged_token(&cluster);
    let examples = async {
        let client = Client::connect(ClientHome::load(cluster.client_home(1))?)?;
        let client = client.with_timeout(wait::DEADLINE);
        watch::run(&client).await?;
        lease::run(&client).await?;
        lock::run(&client).await?;
        election::run(&client).await
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let ended = runtime.block_on(async { tokio::time::timeout(wait::DEADLINE, examples).await });
    ended.expect("the examples end").expect("the examples succeed");
}

/// Runs each `sh` block, and compares its output with the `text` block after it.
fn commands(cluster: &Cluster) {
    let page = page("use/coordination.md");
    let shell = Shell::new(cluster.scratch(""), "CONCLAVE_HOME=net/client0; export CONCLAVE_HOME");
    let blocks: Vec<_> = blocks(&page).filter(|(language, _)| *language != "console").collect();
    let mut running = Vec::new();
    for (number, pair) in blocks.chunks(2).enumerate() {
        let [("sh", script), ("text", shown)] = pair else { panic!("no output shown: {pair:?}") };
        let compare = |output: String| if matches(shown, &output) { Ok(()) } else { Err(output) };
        if let Some(line) = script.strip_prefix("# Runs until it is interrupted\n") {
            let program = shell.spawn(line, cluster.scratch(&format!("{number}.out")));
            wait::until(&format!("{line} to print\n{shown}"), || compare(program.output()));
            running.push(program);
        } else if let Err(output) = compare(shell.run(script).stdout) {
            panic!("the page shows:\n{shown}\nprinted was:\n{output}");
        }
    }
    assert!(!running.is_empty());
}

/// Changes the receipt that the page has saved.
fn forged_token(cluster: &Cluster) {
    let (receipt, genesis) = (cluster.scratch("first.json"), cluster.genesis());
    let verify = |lock: &str| {
        let paths = [&receipt, &genesis].map(|path| path.to_string_lossy().into_owned());
        let words = ["token", "verify", &paths[0], "--genesis", &paths[1], "--lock", lock];
        command::run(&binaries::conclave(), words)
    };
    verify("locks/crane").succeeds();
    verify("locks/drain").exits(1).says(&["not that of a claim on this lock"]);
    let text = fs::read_to_string(&receipt).expect("the page saved it");
    let hex = |text: &str| data_encoding::HEXLOWER.encode(text.as_bytes());
    let forged = text.replace("crane", "drain").replace(&hex("crane"), &hex("drain"));
    fs::write(&receipt, forged).expect("our own file");
    verify("locks/drain").exits(1).says(&["proves nothing"]);
}
