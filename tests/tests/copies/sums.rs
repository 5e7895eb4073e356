//! A rival writes awkward values beside the amounts, and other programs sum the copies.

use super::DECRYPT;
use crate::sealed::{self, sh};
use conclave_tests::postgres::Postgres;
use conclave_tests::{Cluster, Setup, skipped};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

const ROWS: usize = 400;

/// Writes rows with amounts in cents, which are numbers or spelled as people do. Returns their sum.
fn write_rows(cluster: &Cluster) -> i64 {
    let wrap = |json: &str| {
        sh(cluster, &format!("client 1 sealed wrap deals/ --about 1 -- '{json}'"))
            .succeeds()
            .stdout
            .trim()
            .to_owned()
    };
    let nested = "[".repeat(200) + &"]".repeat(200);
    let odd = ["1e999", "-1e-999", r#""\u0000""#, r#""\ud800""#, &nested, "7"];
    let texts = [
        "=1+1",
        "+A1",
        "-1+A1",
        "-$A$1",
        "@SUM(1)",
        "a;=1\n=2\t=3",
        "\",=1,\"",
        " =1",
        "-5",
        "\r",
        &"x".repeat(40_000),
    ];
    let values = Vec::from_iter(
        odd.map(str::to_owned)
            .into_iter()
            .chain(odd.map(wrap))
            .chain(texts.map(|it| json!(it).to_string())),
    );
    let names = [
        r"\ud800",
        r"\u0000",
        "memo",
        "=A1",
        "key",
        "$incomplete",
        "amount.",
        "Amount",
        "$opened",
        "",
    ];
    let (mut random, mut sum) = (StdRng::seed_from_u64(7), 0);
    let mut line = |id| {
        let cents = random.random_range(-99_999_999..99_999_999_i64);
        sum += cents;
        let (sign, whole, part) =
            (if cents < 0 { "-" } else { "" }, cents.abs() / 100, cents.abs() % 100);
        let amount = match random.random_range(0..4) {
            0 => format!("{sign}{whole}.{part:02}"),
            1 => format!(r#""{sign}{whole:08}.{part:02}""#),
            2 => format!(r#""{}{whole}.{part:02}""#, if cents < 0 { "-" } else { "+" }),
            _ => format!(r#""{sign}{},{:03}.{part:02}""#, whole / 1000, whole % 1000),
        };
        let mut field = || {
            format!(
                r#""{}":{}"#,
                names.choose(&mut random).expect("some"),
                values.choose(&mut random).expect("some")
            )
        };
        json!({"key": format!("rows/{id:03}"), "value": format!(r#"{{"amount":{amount},{},{}}}"#, field(), field())}).to_string()
    };
    let lines = Vec::from_iter((0..ROWS).map(&mut line));
    std::fs::write(cluster.scratch("rows.jsonl"), lines.join("\n")).expect("our own directory");
    sh(cluster, "client 1 import rows.jsonl --public").succeeds();
    sum
}

#[test]
fn postgresql_has_the_sum_of_the_ledger() {
    let Some(postgres) = Postgres::start() else { return };
    let cluster = sealed::start(Setup::default());
    let sum = write_rows(&cluster);
    for option in ["", DECRYPT] {
        let mirror =
            format!("client 0 mirror rows/ --no-follow --to '{}' {option}", postgres.url());
        sh(&cluster, &mirror).succeeds().says(&["a field was replaced"]);
        let sums = "SELECT sum(100 * replace(value->>'amount', ',', '')::numeric)::bigint, count(value),
            count(incomplete) = (SELECT incomplete FROM rows_mirror), count(incomplete) BETWEEN 1 AND count(*) - 1 FROM rows";
        assert_eq!(postgres.sql(sums), format!("{sum}|{ROWS}|t|t"));
    }
    assert_ne!(postgres.sql("SELECT count(*) FROM rows WHERE incomplete = 'unfit input'"), "0");
}

#[test]
fn libreoffice_has_the_sum_of_the_ledger_and_no_other_formula() {
    let cluster = sealed::start(Setup::default());
    if sh(&cluster, "command -v soffice").code != 0 {
        return skipped(
            "a spreadsheet's sum",
            "there is no LibreOffice (Debian: libreoffice-calc-nogui)",
        );
    }
    let sum = write_rows(&cluster);
    let convert = format!(
        r#"client 0 export rows/ {DECRYPT} --out rows.csv; printf '=ROUND(100*SUM(B2:B{}))\r\n' >>rows.csv
        soffice -env:UserInstallation=file://$PWD/office --headless --infilter=CSV:44,34,76,1,,1033,false,false --convert-to fods rows.csv >&2
        grep -o 'table:formula=[^>]*' rows.fods"#,
        ROWS + 1
    );
    let formulas = sh(&cluster, &convert).succeeds().says(&["$incomplete"]).stdout;
    assert!(
        formulas.lines().count() == 1 && formulas.contains(&format!(r#"office:value="{sum}""#)),
        "{sum}: {formulas}"
    );
}
