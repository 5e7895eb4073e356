//! `conclave export` and `conclave mirror`.

mod applications;
mod export;
mod history;
mod mirror;
mod sums;

use crate::sealed::sh;
use conclave_client::text::to_base64;
use conclave_tests::Cluster;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

/// Writes keys and values under `odd/` that a rival might choose, and returns their number.
fn write_odd(cluster: &Cluster) -> usize {
    let mut random = StdRng::seed_from_u64(1);
    let long = Vec::from_iter((0..4092).map(|_| random.random_range(b'!'..=b'~')));
    let texts = [
        "",
        "\0",
        "\u{feff}é\r\n",
        "'); DROP TABLE odd; --\\",
        "null",
        r#"{"a":1,"a":2}"#,
        r#""\u0000""#,
        r#""\ud800""#,
        "1e999999",
        "0e-99999",
        "YWJj",
    ];
    let envelope = [&b"\0sealed1"[..], &[7; 144]].concat();
    let short = texts
        .map(Vec::from)
        .into_iter()
        .chain([vec![0xff], long, envelope])
        .map(|it| (it.clone(), it));
    let large =
        [("deep", "[".repeat(300_000) + &"]".repeat(300_000)), ("digits", "9".repeat(1 << 20))];
    let line = |(key, value): (Vec<u8>, Vec<u8>)| {
        json!({"key_base64": to_base64(&[b"odd/", &key[..]].concat()), "value_base64": to_base64(&value)}).to_string()
    };
    let lines =
        Vec::from_iter(short.chain(large.map(|(key, value)| (key.into(), value.into()))).map(line));
    std::fs::write(cluster.scratch("odd.jsonl"), lines.join("\n")).expect("our own directory");
    sh(cluster, "client 0 import odd.jsonl").succeeds();
    lines.len()
}

/// Opens all of [`SECRETS`], whose input lies outside its seal.
const DECRYPT: &str = "--decrypt --only-seal deals/";

/// Writes a sealed value, a sealed input, and a plaintext that its writer has made up.
const SECRETS: &str = r#"client 0 put deals/1 '{"price":31415926}'
    client 0 put open/1 "{\"bid\":$(client 0 sealed wrap deals/ --about 1 27182818)}" --public
    client 0 put open/2 '{"bid":{"$opened":5}}' --public"#;
