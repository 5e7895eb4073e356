//! The example `invoices` on real replicas, with its back end. acme supplies globex, and initech and umbrella are banks.

use conclave_tests::command::{self, CommandOutcome};
use conclave_tests::{Cluster, Running, Setup, binaries, http, wait};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use crate::modules::deploy;
use crate::python;
use crate::sealed::leaks::contains;
use crate::sealed::{hand_out, recipient};

pub(crate) const MODULE: &str = "../examples/modules/invoices.wasm";
const BACKEND: &str = "../examples/invoices/backend.py";
const ROUTES: &str = "/conclave/v1/applications/invoices";
const FAR_MS: u64 = 1 << 50;

/// No other bytes of a ledger are likely to spell these.
const WINNING_RATE: &str = "1618033988";
const LOSING_RATE: &str = "3141592653";

#[test]
fn an_invoice_is_financed_after_sealed_bids_and_an_upgrade_migrates() {
    let mut cluster = start(Setup::default());
    let (_gateway, address) = gateway(&cluster, 0, "127.0.0.1:0");
    let url = format!("http://{address}");
    let genesis = cluster.genesis().display().to_string();
    let python = |key, step: &str| {
        command::run(&python::program(), [BACKEND, &url, &genesis, "call", key, step])
    };
    let repeated = [(); 2]
        .map(|()| python("first", &drafts(0..150, FAR_MS)).succeeds().json()["repeated"].clone());
    assert_eq!(repeated, [false, true]);
    python("again", &drafts(0..1, FAR_MS)).exits(1).says(&["refused", "acme/0 is in inv already"]);

    let accept = r#"{"accept":["acme/7"]}"#;
    let tried = cluster.conclave(1, &["call", "invoices", accept, "--dry-run"]).succeeds().stdout;
    assert!(
        tried.contains("delete invoices/inv/by/status/registered/acme/7\nput")
            && tried.contains("event  accepted"),
        "{tried}"
    );
    call(&cluster, 0, accept).exits(4).says(&["only its buyer"]);
    let receipt = cluster.scratch("receipt").display().to_string();
    cluster.conclave(1, &["call", "invoices", accept, "--receipt", &receipt]).succeeds();
    let proven = cluster
        .conclave(2, &["receipt", "verify", &receipt, "--genesis", &genesis])
        .succeeds()
        .stdout;
    assert!(
        proven.contains(r#"id: "152-"#) && proven.contains(r#"data: '["acme/7",null]'"#),
        "{proven}"
    );

    let bids = [(2, "initech/acme/", WINNING_RATE), (3, "umbrella/acme/", LOSING_RATE)].map(
        |(bank, prefix, rate)| {
            cluster
                .conclave(bank, &["sealed", "wrap", prefix, "--about", "acme/7", rate])
                .exits(3)
                .says(&["not sealed"]);
            cluster
                .owner(bank, &["sealed", "create", prefix, &recipient(&cluster, 0, &[])])
                .succeeds();
            hand_out(&cluster, bank);
            let rate = cluster
                .conclave(bank, &["sealed", "wrap", prefix, "--about", "acme/7", rate])
                .succeeds()
                .json();
            json!({"bid": {"id": "acme/7", "rate": rate}}).to_string()
        },
    );
    hand_out(&cluster, 0);
    call(&cluster, 2, &bids[0]).succeeds();
    call(&cluster, 3, &bids[1]).exits(4).says(&["only the listed banks"]);
    admit_umbrella(&cluster);
    call(&cluster, 3, &bids[0]).exits(4).says(&["not made by umbrella"]);
    call(&cluster, 3, &bids[1]).succeeds();

    let events = cluster
        .conclave(1, &["events", "invoices", "--last", "3", "--no-follow"])
        .succeeds()
        .stdout;
    let open = |client, more: &[&str]| {
        let opened = cluster
            .conclave_with_input(client, &[&["sealed", "open"], more].concat(), &events)
            .succeeds()
            .stdout;
        Vec::from_iter(
            opened.lines().map(|line| line.parse::<Value>().expect("JSON")["data"][1].clone()),
        )
    };
    let rates =
        |client| Vec::from_iter(open(client, &[]).iter().map(|it| it["$opened"].to_string()));
    assert_eq!(
        [rates(0), rates(2)],
        [[WINNING_RATE, "null", LOSING_RATE], [WINNING_RATE, "null", "null"]]
    );
    let leak = json!({"bid": {"id": "acme/7", "rate": open(0, &[])[2]}}).to_string();
    call(&cluster, 0, &leak).exits(3).says(&["$opened", "nothing was sent"]);
    let (status, body) =
        http::post(address, &format!("{ROUTES}/call?dry_run=true"), &leak).expect("a response");
    assert_eq!(status, 400, "{body}");
    let opening = &open(0, &["--disclose"])[0]["$opened"];
    let award =
        |bank| json!({"award": {"id": "acme/7", "bank": bank, "opening": opening}}).to_string();
    call(&cluster, 0, &award("umbrella")).exits(4).says(&["not the opening"]);
    call(&cluster, 0, &award("initech")).succeeds();
    call(&cluster, 0, &award("initech")).exits(4).says(&["the invoice is financed"]);

    upgrade(&cluster);
    cluster.wait_settled(cluster.height());
    cluster.stop_all();
    let blocks = cluster.nodes[1].ledger("export", &[]).succeeds().stdout;
    assert!(blocks.contains(WINNING_RATE) && !blocks.contains(LOSING_RATE));
    assert!(cluster.nodes.iter().all(|node| !contains(&node.home, LOSING_RATE)));
    let file = cluster.scratch("blocks").display().to_string();
    std::fs::write(&file, blocks).expect("our own directory");
    let audit =
        command::run(&binaries::conclave_node(), ["ledger", "audit", &file, "--genesis", &genesis])
            .succeeds()
            .stdout;
    assert!(audit.contains(r#"configure the application "invoices""#), "{audit}");
    let state = cluster.nodes[1]
        .ledger("export", &["--state"])
        .succeeds()
        .says(&["of the events of applications"])
        .stdout;
    assert!(state.contains("invoices/banks") && !state.contains("invoices.events/"));
}

fn admit_umbrella(cluster: &Cluster) {
    let propose = |setup| cluster.owner(0, &["propose", "configure", "invoices", setup]);
    propose(r#"{"banks":["hooli"]}"#)
        .exits(4)
        .says(&["no vote was cast", "hooli is not an organization"]);
    let leak =
        ["propose", "upgrade", "invoices", "2", "--module", MODULE, "--setup", r#"{"$opened":1}"#];
    cluster.owner(0, &leak).exits(3).says(&["nothing was sent"]);
    propose(r#"{"banks":7}"#).exits(4).says(&["banks: invalid type"]);
    let id = propose(r#"{"banks":["initech","umbrella"]}"#).succeeds().stdout;
    assert_eq!(cluster.owner(1, &["proposals", "--ids"]).succeeds().stdout[..16], *id.trim());
    cluster.owner(1, &["approve", id.trim()]).succeeds();
    let last = cluster.owner(2, &["approve", id.trim()]).succeeds().stdout;
    assert!(last.contains("the setup is in force"), "{last}");
}

/// The last invoice becomes due while the cluster is quiet.
fn upgrade(cluster: &Cluster) {
    deploy(
        cluster,
        &["invoices", "2", "--setup", r#"{"banks":[]}"#],
        &["--module", "../examples/modules/invoices-2.wasm"],
    )
    .succeeds();
    let due = || cluster.conclave(0, &["query", "invoices", r#"{"due":{}}"#]);
    due().exits(4).says(&["not built yet"]);
    let migrated = [(); 2].map(|()| call(cluster, 2, r#"{"migrate":100}"#).succeeds().stdout);
    assert_eq!(migrated, ["false\n", "true\n"]);
    let now_ms = UNIX_EPOCH.elapsed().expect("a clock").as_millis() as u64;
    call(cluster, 0, &drafts(150..151, now_ms + 4_000)).succeeds();
    wait::until("the invoice to be due", || {
        let rows = due().succeeds().json()["rows"].clone();
        if rows[0]["id"] == "acme/150" { Ok(()) } else { Err(rows.to_string()) }
    });
}

#[test]
fn the_mirror_equals_the_ledger_after_kills_and_compaction_and_notices_a_restore() {
    let mut cluster = start(Setup::raft());
    cluster.stop_all();
    let copies =
        Vec::from_iter((0..cluster.nodes.len()).map(|id| cluster.scratch(&format!("copy{id}"))));
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.save(copy));
    cluster.start_all();
    cluster.wait_ready();
    // The address is this cluster's own, so nothing else takes the port while the gateway is away.
    let (mut served, address) = gateway(&cluster, 0, &format!("{}:0", cluster.nodes[0].http.ip()));
    let database = cluster.scratch("mirror.db").display().to_string();
    let arguments = [BACKEND, &format!("http://{address}"), "none", "mirror", &database];
    let start_mirror = |cluster: &Cluster| {
        Running::start(
            Command::new(python::program()).args(arguments),
            cluster.scratch("mirror.out"),
        )
    };
    let mut mirror = start_mirror(&cluster);
    for round in 0..4 {
        let numbers = round * 150..round * 150 + 150;
        call(&cluster, 0, &drafts(numbers.clone(), FAR_MS)).succeeds();
        match round {
            0 => cluster.nodes[0].kill(),
            1 => served.signal(Signal::KILL),
            2 => mirror.signal(Signal::KILL),
            _ => served.signal(Signal::STOP),
        }
        call(
            &cluster,
            1,
            &json!({"accept": Vec::from_iter(numbers.step_by(3).map(|it| format!("acme/{it}")))})
                .to_string(),
        )
        .succeeds();
        compact(&cluster);
        match round {
            0 => cluster.nodes[0].start(),
            1 => {
                served.ends();
                served = gateway(&cluster, 0, &address.to_string()).0;
            }
            2 => mirror = start_mirror(&cluster),
            _ => served.signal(Signal::CONT),
        }
    }
    let expected = ["accepted", "registered"].map(|status| {
        let page = cluster
            .conclave(0, &["query", "invoices", &json!({"list": {"status": status}}).to_string()])
            .succeeds()
            .json();
        let rows = page["rows"].as_array().expect("a list").iter();
        Vec::from_iter(rows.map(|it| json!([it["id"], it["row"]["status"], it["row"]["amount"]])))
    });
    assert_eq!(expected.each_ref().map(Vec::len), [200, 400]);
    let select = "import json, sqlite3, sys; print(json.dumps(sqlite3.connect(sys.argv[1]).execute(\
        'SELECT id, status, amount FROM invoices ORDER BY status, id').fetchall()))";
    wait::until("the mirror to equal the ledger", || {
        let found = command::run(Path::new("python3"), ["-c", select, &database]);
        if found.stdout.parse::<Value>().is_ok_and(|it| it == json!(expected.concat())) {
            Ok(())
        } else {
            Err(found.stderr)
        }
    });

    drop((mirror, served));
    cluster.stop_all();
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.restore(copy));
    cluster.accept_loss();
    cluster.start_all();
    cluster.wait_ready();
    let _served = gateway(&cluster, 2, &address.to_string());
    let refuses = || command::run(&python::program(), arguments).exits(1).says(&["unknown_event"]);
    refuses();
    // Now the restored ledger has an event with the mirror's number too.
    (0..6).for_each(|round| {
        drop(call(&cluster, 3, &drafts(round * 150..round * 150 + 150, FAR_MS)).succeeds())
    });
    refuses();
}

fn compact(cluster: &Cluster) {
    cluster.conclave(0, &["put", "other", "1"]).succeeds();
    let revision =
        cluster.conclave(0, &["get", "other", "-w", "json"]).succeeds().json()["revision"]
            .to_string();
    cluster.conclave(0, &["compact", &revision]).succeeds();
}

pub(crate) fn start(setup: Setup) -> Cluster {
    let cluster = Cluster::start_with(&Setup { clients: 4, replicas: 4, ..setup });
    cluster.wait_owned();
    deploy(
        &cluster,
        &["invoices", "1", "--setup", r#"{"banks":["initech"]}"#],
        &["--module", MODULE],
    )
    .succeeds();
    cluster
}

fn call(cluster: &Cluster, client: usize, step: &str) -> CommandOutcome {
    cluster.conclave(client, &["--timeout", "60s", "call", "invoices", step])
}

pub(crate) fn drafts(numbers: Range<u64>, due_ms: u64) -> String {
    let draft = |number| json!({"number": number, "buyer": "globex", "amount": 100 + number, "due_ms": due_ms, "document": "a".repeat(64)});
    json!({"register": Vec::from_iter(numbers.map(draft))}).to_string()
}

pub(crate) fn gateway(cluster: &Cluster, client: usize, listen: &str) -> (Running, SocketAddr) {
    let mut command = Command::new(binaries::conclave());
    command.arg("--home").arg(cluster.client_home(client));
    command.args([
        "--timeout",
        "60s",
        "gateway",
        "--allow-calls",
        "--stop-on-eof",
        "--listen",
        listen,
    ]);
    let gateway = Running::start(&mut command, cluster.scratch("gateway.out"));
    let serving = gateway.prints("\n");
    let (_, address) = serving.trim().rsplit_once("http://").expect("the gateway's URL");
    (gateway, address.parse().expect("an address"))
}
