//! A shell script pays once, learns why a command failed, and passes exact bytes and UTF-16 through pipes.

use crate::sealed::sh;
use conclave_tests::{Cluster, CommandOutcome, Running, Setup, binaries, skipped};
use std::io::{Read as _, Write as _};
use std::process::Command;

const PAY: &str =
    r#"client 0 call bank '{"transfer":{"from":"acme","to":"globex","amount":30}}' -w json"#;

pub(crate) fn with_module(name: &str, setup: &str) -> Cluster {
    let cluster = Cluster::start_with(&Setup::default());
    std::fs::copy(format!("../examples/modules/{name}.wasm"), cluster.scratch("m.wasm"))
        .expect("the example");
    let deploy = format!("id=$(echo '{setup}' | iconv -t utf-16 | owner 0 propose deploy {name} 1 --module m.wasm --setup -)
        for i in 1 2 3; do owner $i approve $id --module m.wasm; done");
    sh(&cluster, &deploy).succeeds();
    cluster
}

fn kind(outcome: CommandOutcome) -> serde_json::Value {
    assert_eq!(outcome.stdout, "");
    let mut json: serde_json::Value =
        outcome.stderr.lines().last().expect("an error").parse().expect("JSON");
    assert_eq!(json["exit_code"], outcome.code);
    json["error"].take()
}

#[test]
fn a_repeated_call_gets_its_receipt_although_the_replicas_restart() {
    let mut cluster = with_module("bank", r#"{"acme":100}"#);
    let transfer = r#"{"transfer":{"from":"acme","to":"globex","amount":30}}"#;
    let call = ["call", "bank", transfer, "--idempotency-key=a", "--timeout=60s"];
    cluster.conclave(0, &call).succeeds();

    // Between the result and the receipt the command prints a note, at which a full pipe holds it.
    let (mut reader, writer) = std::io::pipe().unwrap();
    let (mut filler, filling_bytes) = (writer.try_clone().unwrap(), 4 << 20);
    std::thread::spawn(move || filler.write_all(&vec![0; filling_bytes]));
    let mut command = Command::new(binaries::conclave());
    command.arg("--home").arg(cluster.client_home(0)).args(call).arg("--receipt=-").stderr(writer);
    let mut again = Running::start(&mut command, cluster.scratch("receipt"));
    again.blocks_on_pipe();
    cluster.stop_all();
    reader.read_exact(&mut vec![0; filling_bytes]).unwrap();
    cluster.start_all();

    assert_eq!(again.ends(), Some(0));
    sh(&cluster, "conclave receipt verify receipt --genesis net/genesis.toml").succeeds();
}

#[test]
fn a_script_pays_once_and_tells_an_unknown_outcome_from_a_call_that_was_not_sent() {
    let mut cluster = with_module("bank", r#"{"acme":100}"#);
    let first = sh(&cluster, &format!("{PAY} --idempotency-key a")).succeeds().json();
    let again =
        sh(&cluster, &format!("{PAY} --idempotency-key 'a ' --receipt r")).succeeds().json();
    assert_eq!(
        (&again["reply"], &again["position"], &again["repeated"]),
        (&70.into(), &first["position"], &true.into())
    );
    sh(&cluster, "client 0 call bank 1 --idempotency-key a --receipt r -w json")
        .exits(4)
        .says(&[r#""code":"key_reused""#]);
    let proven = sh(&cluster, "conclave receipt verify - --genesis net/genesis.toml -w json <r");
    assert_eq!(proven.succeeds().json()["height"], first["height"]);
    assert_eq!(kind(sh(&cluster, &format!("{PAY} --idempotency-key ''"))), "invalid");
    assert_eq!(kind(sh(&cluster, "client 0 call bank 1 --idempotency-key a -w json")), "refused");
    for write in ["put k v", "lease grant 600"] {
        assert_eq!(kind(sh(&cluster, &format!("client 0 {write} -w json >/dev/full"))), "executed");
    }

    cluster.nodes[2..].iter_mut().for_each(|node| node.kill());
    // Without screening, the first attempt is sent in an inherited session, and the second cannot open one. A screened call is not
    // sent before a quorum has named the application's version.
    let unscreened = "--public-input";
    for (option, expected) in
        [(unscreened, "outcome_unknown"), (unscreened, "unavailable"), ("", "unavailable")]
    {
        let attempt = format!("{PAY} --idempotency-key b --timeout 3s {option}");
        assert_eq!(kind(sh(&cluster, &attempt)), expected);
    }
    assert_eq!(kind(sh(&cluster, "client 0 del k --prefix -w json --timeout 1s")), "unfinished");
    cluster.nodes[2..].iter_mut().for_each(|node| node.start());
    assert_eq!(
        sh(&cluster, &format!("{PAY} --idempotency-key b --timeout 60s")).succeeds().json()["reply"],
        40
    );
}

#[test]
fn files_keep_their_bytes_texts_may_be_utf16_and_a_dash_is_standard_output() {
    let cluster = Cluster::start_with(&Setup::default());
    let script = r#"printf '\377\376\0\n\n' >document; client 0 put document <document
        client 0 get document --out - | cmp - document
        printf '\nput ship Zoë\n' | iconv -f utf-8 -t utf-16 | client 0 txn
        echo '{"a":1}' | iconv -t utf-16 | client 0 sealed open | grep -x '{"a":1}'
        client 0 members --save - | iconv -t utf-16 >members; client 0 members --load members
        iconv -f utf-8 -t utf-16 net/genesis.toml >genesis
        conclave-node snapshot save - --home net/node0 --wait 60 2>&1 | conclave-node snapshot export - --genesis genesis --out - >state 2>&1
        test $(client 0 export '' --layout jsonl --out - 2>&1 | wc -l) = 2
        grep Zoë state; test $(wc -l <state) = 2
        conclave-node ledger export --home net/node0 | iconv -f utf-8 -t utf-16 | conclave-node ledger audit - --genesis genesis"#;
    sh(&cluster, script).succeeds();
    sh(&cluster, "client 0 get absent --out absent").exits(1);
    sh(&cluster, "client 0 get document --out same --proof ./same").exits(3);
    sh(&cluster, "conclave-node keygen --out -").exits(128);
    assert!(!cluster.scratch("-").exists() && !cluster.scratch("absent").exists());
}

#[test]
fn a_quiet_stream_ends_when_its_reader_leaves() {
    let cluster = with_module("invoices", r#"{"banks":[]}"#);
    let script = "client 0 events invoices | head -1; client 0 watch invoices/ --prefix --rev 1 | head -1; client 0 elect e --listen | true";
    assert_eq!(sh(&cluster, script).succeeds().stdout.lines().count(), 2);
}

#[test]
fn files_that_root_makes_in_a_home_belong_to_its_owner_and_others_stay() {
    if !rustix::process::geteuid().is_root() {
        return skipped("files in another user's home", "the test does not run as root");
    }
    let mut cluster = crate::sealed::start(Setup::default());
    let first = "chown -R 65534:65534 net/client2; touch net/client2/session.old
        conclave-node snapshot save backup --home net/node0 --wait 60; owner 2 sealed key --out net/client2; client 2 get k --proof net/client2/proof";
    sh(&cluster, first).succeeds();
    cluster.stop_all();
    let restore = "chown -R 65534:65534 net/node0; export CONCLAVE_HOME=net/node0
        conclave-node repair set-ledger-aside; conclave-node snapshot restore backup";
    sh(&cluster, restore).succeeds();
    assert_eq!(
        sh(&cluster, "find net/client2 net/node0 -uid 0 -o -gid 0 | sort").stdout,
        "net/client2/proof\nnet/client2/session.old\n"
    );
}
