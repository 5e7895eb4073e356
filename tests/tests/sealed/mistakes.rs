//! Seeded mistakes in keys, prefixes and versions, of which none may publish a secret.

use conclave_client::{Client, ClientHome};
use conclave_tests::{Cluster, Setup, http, seed, wait};
use data_encoding::BASE64;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Map, json};
use tokio::runtime::Runtime;

use super::{assert_never_sent, gateway, sh, start};

const SECRET: &str = "918273645";
const MISTAKES: usize = 60;

/// The fields of a bid. Version N of the auction has the first N - 1 of them secret.
const FIELDS: [&str; 3] = ["rate", "fee", "tip"];

/// A text with one character left out, doubled, in capitals or put in front, or without its beginning, as after an unset variable.
fn mistyped(text: &str, random: &mut StdRng) -> String {
    let (before, after) = text.split_at(random.random_range(0..text.len()));
    match random.random_range(0..5) {
        0 => format!("{before}{}", &after[1..]),
        1 => format!("{before}{}{after}", &after[..1]),
        2 => format!("{before}{}", after.to_uppercase()),
        3 => format!("/{text}"),
        _ => after.to_owned(),
    }
}

fn library(cluster: &Cluster, runtime: &Runtime) -> Client {
    let (home, _entered) =
        (ClientHome::load(cluster.client_home(0)).expect("a home"), runtime.enter());
    Client::connect(home).expect("a client").with_timeout(wait::DEADLINE)
}

#[test]
fn a_mistyped_key_or_prefix_publishes_nothing_on_any_path() {
    let mut cluster = start(Setup::default());
    let (runtime, random) =
        (Runtime::new().expect("a runtime"), &mut StdRng::seed_from_u64(seed()));
    let (client, (running, address)) = (library(&cluster, &runtime), gateway(&cluster, 0));
    let post = |key: &str, value: &str| {
        let [key, value] = [key, value].map(|it| BASE64.encode(it.as_bytes()));
        http::post(address, "/v3/kv/put", &json!({"key": key, "value": value}).to_string())
            .expect("a response")
            .0
    };
    // The running gateway learns of a public prefix.
    assert_eq!(post("prices/1", "12"), 400);
    sh(&cluster, "owner 0 sealed key --out net/client0 --public prices/").succeeds();
    assert_eq!(post("prices/1", "12"), 200);

    for number in 0..MISTAKES {
        let prefix = mistyped("deals/", random);
        let key = format!("{prefix}{number}");
        let succeeds = |script: String| sh(&cluster, &script).code == 0;
        let is_written = match random.random_range(0..8) {
            0 => succeeds(format!("client 0 put '{key}' {SECRET}")),
            1 => succeeds(format!("client 0 cas '{key}' {SECRET} --absent")),
            2 => succeeds(format!("printf '\\nput {key} {SECRET}\\n\\n' | client 0 txn")),
            3 => succeeds(format!(
                "printf 'id,price\\n{number},{SECRET}\\n' >file.csv; client 0 import file.csv --prefix '{prefix}'"
            )),
            4 => succeeds(format!("client 0 sealed wrap '{prefix}' --about 7 {SECRET}")),
            5 => post(&key, SECRET) == 200,
            6 => runtime.block_on(client.put(key.as_bytes(), SECRET.as_bytes())).is_ok(),
            _ => {
                sh(
                    &cluster,
                    &format!("printf 'value(\"{key}\") = \"{SECRET}\"\\n\\n\\n' | client 0 txn"),
                )
                .exits(3);
                continue;
            }
        };
        assert_eq!(is_written, key.starts_with("deals/"), "{key}");
    }
    sh(&cluster, &format!("client 0 put deal/7 {SECRET}"))
        .exits(3)
        .says(&["--public", "public_prefixes"]);
    sh(&cluster, &format!("client 0 put prices/2 {SECRET} --sealed-for globex")).exits(3);
    // A seal wins over --public. An empty value, the progress of an import and the values of a benchmark are no secrets.
    sh(&cluster, &format!("client 0 put deals/8 {SECRET} --public; client 0 put notice open --public; client 0 put flag ''
        printf 'id,price\\n1,2\\n' >file.csv; client 0 import file.csv --prefix prices/; client 0 import file.csv --prefix other/ --public
        client 0 lock billing -- true; client 0 bench --clients 1 --duration 1s")).succeeds();
    let settings = cluster.client_home(0).join("client.toml");
    let text = std::fs::read_to_string(&settings).expect("our own file");
    std::fs::write(&settings, text.replace("prices/", "rates/")).expect("our own file");
    wait::until("the gateway to notice that a prefix is no longer public", || {
        Some(post("prices/1", "12"))
            .filter(|it| *it == 400)
            .ok_or("it still writes there".to_owned())
    });
    runtime.block_on(client.close());
    drop(running);
    assert_never_sent(&mut cluster, SECRET);
}

/// Writes a version of the auction, which accepts every input.
fn save_auction(cluster: &Cluster, version: usize) {
    let envelope = json!({"prefix": "text", "by": "text", "about": "text", "sealed": "text"});
    let sample = |index| if index + 1 < version { envelope.clone() } else { json!(1) };
    let fields = Map::from_iter(
        FIELDS.iter().enumerate().map(|(index, it)| ((*it).to_owned(), sample(index))),
    );
    let forms =
        json!({"setup": ["null"], "calls": [json!(fields).to_string()], "queries": []}).to_string();
    let (length, forms) = (forms.len(), forms.escape_default());
    let module = format!(
        r#"(module (import "conclave" "finish" (func $finish (param i32 i32 i32)))
            (memory (export "memory") 1) (data (i32.const 0) "null{forms}")
            (func (export "run") (param $kind i32)
                (if (i32.eq (local.get $kind) (i32.const 4)) (then (call $finish (i32.const 0) (i32.const 4) (i32.const {length}))))
                (call $finish (i32.const 0) (i32.const 0) (i32.const 4))))"#
    );
    let path = cluster.scratch(&format!("{version}.wasm"));
    std::fs::write(path, wat::parse_str(module).expect("our own text")).expect("our own directory");
}

#[test]
fn no_client_sends_a_plain_value_in_a_field_that_an_upgrade_has_made_secret() {
    let mut cluster = start(Setup::default());
    let (runtime, random) =
        (Runtime::new().expect("a runtime"), &mut StdRng::seed_from_u64(seed()));
    let client = library(&cluster, &runtime);
    (1..=FIELDS.len() + 1).for_each(|version| save_auction(&cluster, version));
    let vote = |motion: &str, version: usize, option: &str| {
        let module = format!("--module {version}.wasm");
        sh(
            &cluster,
            &format!(
                "id=$(owner 0 propose {motion} auction {version} {module} {option})
            for voter in 1 2 3; do owner $voter approve $id {module} {option}; done"
            ),
        )
    };
    vote("deploy", 1, "").succeeds();
    let bid = |secret: Option<&str>| {
        let value = |name| if Some(name) == secret { SECRET } else { "1" };
        format!("{{{}}}", FIELDS.map(|name| format!("\"{name}\":{}", value(name))).join(","))
    };
    // Both homes and the running client know the first version.
    sh(&cluster, &format!("for id in 0 1; do client $id call auction '{}'; done", bid(None)))
        .succeeds();
    runtime.block_on(client.call_json("auction", &bid(None))).expect("a public bid");

    for (index, field) in FIELDS.into_iter().enumerate() {
        vote("upgrade", index + 2, "").exits(4).says(&[field, "--accept-field-changes"]);
        vote("upgrade", index + 2, "--accept-field-changes").succeeds();
        // The caller wraps the fields that were secret before, and forgets the new one.
        let wraps = String::from_iter(FIELDS[..index].iter().map(|it| format!(" --wrap {it}")));
        let options = if index == 0 {
            wraps
        } else {
            wraps + " --about 7 --sealed-for acme --sealed-for globex --under deals/"
        };
        let input = bid(Some(field));
        let error =
            runtime.block_on(client.call_json("auction", &input)).expect_err("it is withheld");
        assert!(error.to_string().contains("is secret"), "{error}");
        for home in 0..2 {
            let command = ["call", "call --dry-run", "call --idempotency-key k"]
                .choose(random)
                .expect("some");
            sh(&cluster, &format!("client {home} {command} auction '{input}'{options}"))
                .exits(4)
                .says(&[field, "is secret"]);
            let name = mistyped("auction", random);
            assert_ne!(sh(&cluster, &format!("client {home} call '{name}' '{input}'")).code, 0);
        }
    }
    runtime.block_on(client.close());
    assert_never_sent(&mut cluster, SECRET);
}

#[test]
fn nobody_encrypts_for_an_expelled_organization_until_the_seal_is_renewed() {
    let mut cluster = start(Setup::default());
    let runtime = Runtime::new().expect("a runtime");
    let client = library(&cluster, &runtime);
    sh(&cluster, "join guest Guest; pass organization Guest --prefix Guest/ --owner guest/client.join --force
        conclave --home guest sealed recipient >file; owner 0 sealed add deals/ file").succeeds();
    let put = || runtime.block_on(client.put(b"deals/1", SECRET.as_bytes())).map(drop);
    put().expect("Guest is a member");
    let envelope = sh(&cluster, "client 1 sealed wrap deals/ --about 7 1").succeeds().json();
    sh(&cluster, "pass remove-organization Guest").succeeds();
    for readers in ["", "--sealed-for acme --sealed-for Guest"] {
        sh(&cluster, &format!("client 1 call auction '{envelope}' {readers}"))
            .exits(3)
            .says(&["was expelled"]);
    }
    assert!(put().is_err_and(|it| it.to_string().contains("was expelled")));
    for command in ["put deals/2 1", "sealed wrap deals/ --about 7 1"] {
        sh(&cluster, &format!("client 1 {command}")).exits(3).says(&[
            "\"Guest\" was expelled",
            "owner of \"acme\"",
            "sealed renew",
        ]);
    }
    sh(&cluster, "client 1 get deals/1; owner 0 sealed renew; client 1 put deals/2 1").succeeds();
    put().expect("the seal is renewed");
    runtime.block_on(client.close());
    assert_never_sent(&mut cluster, SECRET);
}

#[test]
fn a_home_with_a_key_sends_no_secret_to_an_application_for_which_it_was_not_meant() {
    let mut cluster = start(Setup::default());
    let bank = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/modules/bank.wasm");
    sh(
        &cluster,
        &format!(
            r#"id=$(owner 0 propose deploy bank 1 --module '{bank}' --setup '{{"acme":9}}')
        for voter in 1 2 3; do owner $voter approve $id --module '{bank}'; done
        client 0 call bank '{{"transfer":{{"from":"acme","to":"globex","amount":1}}}}'"#
        ),
    )
    .succeeds();
    sh(&cluster, &format!(r#"client 0 call bank '{{"bid":{{"id":"7","rate":{SECRET}}}}}'"#))
        .exits(4)
        .says(&["nothing was sent", "`bid`"]);
    assert_never_sent(&mut cluster, SECRET);
}

#[test]
fn a_revoked_client_gets_no_key_and_a_home_without_one_no_decrypted_copy() {
    let cluster = start(Setup::raft());
    sh(&cluster, "join shop acme; owner 0 clients add shop/client.join --role reader; owner 0 sealed key --out shop
        owner 0 clients remove $(cat shop.key); owner 0 sealed recipient --next >next").succeeds();
    sh(&cluster, "owner 0 sealed key --out shop").exits(3).says(&["was revoked"]);
    assert!(!cluster.scratch("shop/encryption-key.2").exists());
    sh(&cluster, "client 1 put deals/1 1; client 2 export deals/ --decrypt --out deals.csv")
        .exits(3)
        .says(&["no encryption key"]);
}
