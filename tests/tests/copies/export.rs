//! Files for spreadsheets, and files that `import` reads back.

use super::{SECRETS, write_odd};
use crate::sealed::{self, sh};
use conclave_tests::{Cluster, Setup};

#[test]
fn json_lines_come_back_as_the_same_bytes() {
    let cluster = Cluster::start_with(&Setup::raft());
    let count = write_odd(&cluster);
    let script = "client 0 get odd/ --prefix >before; client 0 export odd/ --out copy.jsonl -w json >summary
        client 0 del odd/ --prefix; client 0 import copy.jsonl; client 0 get odd/ --prefix | cmp - before";
    sh(&cluster, script).succeeds();
    assert_eq!(sh(&cluster, "cat summary").json()["count"], count);
    sh(&cluster, "client 0 export odd/ --out odd.csv")
        .succeeds()
        .says(&["are cut after 32000 bytes: 2", "columns: 1"]);
}

#[test]
fn a_sheet_has_one_revision_and_a_failed_export_keeps_the_old_file() {
    let mut cluster = Cluster::start();
    let first = r#"client 0 put t/1 '{"name":"Zoë","mwh":-4.10}' >&2; client 0 put t/2 '{"=A1":{"b":"=1+1"},"mwh":7}' >&2
        client 0 export t/ --out t.csv -w json"#;
    let revision = sh(&cluster, first).succeeds().json()["revision"].as_u64().expect("a number");
    let expected = format!(
        "\u{feff}\"key\",\"name\",\"mwh\",\"'=A1.b\",\"version\",\"revision\"\r\n\"t/1\",\"Zoë\",-4.10,\"\",1,{}\r\n\"t/2\",\"\",7,\"'=1+1\",1,{revision}\r\n",
        revision - 1
    );
    let earlier =
        format!("client 0 del t/1 >&2; client 0 export t/ --rev {revision} --layout csv --out -");
    assert_eq!(sh(&cluster, &earlier).succeeds().stdout, expected);
    sh(&cluster, "client 0 export t/ --out t.xlsx").exits(3);
    sh(&cluster, "client 0 export t/ --layout csv --out /dev/full").exits(6);
    cluster.stop_all();
    sh(&cluster, "client 0 export t/ --out t.csv --timeout 1s").exits(2);
    assert_eq!(sh(&cluster, "cat t.csv; find . -maxdepth 1 -name '*.partial'").stdout, expected);
}

#[test]
fn only_an_export_that_asks_for_it_is_decrypted_and_import_does_not_publish_it() {
    let cluster = sealed::start(Setup::default());
    sh(&cluster, SECRETS).succeeds();
    for layout in ["csv", "jsonl"] {
        for (client, option, is_open) in
            [(0, "", false), (2, "--decrypt", false), (1, "--decrypt", true)]
        {
            let exported = sh(
                &cluster,
                &format!("client {client} export '' --out all.{layout} {option}; cat all.{layout}"),
            )
            .succeeds();
            assert_eq!(
                ["31415926", "27182818"].map(|it| exported.stdout.contains(it)),
                [is_open; 2]
            );
            assert_eq!(exported.stderr.contains("stay sealed"), !is_open);
        }
        assert_eq!(sh(&cluster, &format!("stat -c %a all.{layout}")).stdout, "600\n");
    }
    sh(&cluster, r"sed '1s/.*/\U&/' all.csv >upper.csv").succeeds();
    for file in [
        "all.jsonl",
        "all.jsonl --key key --as-written",
        "all.csv --as-written",
        "upper.csv --as-written",
    ] {
        sh(&cluster, &format!("client 1 import {file}")).exits(3).says(&["was sealed"]);
    }
}

#[test]
fn a_decrypted_export_names_each_seal_that_it_opens_and_comes_back_without_the_plaintexts() {
    let cluster = sealed::start(Setup::default());
    let planted = r#"owner 0 sealed create own/; owner 0 sealed key --out net/client0
        client 1 put deals/8 "{\"price\":410,\"bid\":$(client 0 sealed wrap own/ --about 7 918273645 | sed 's|"own/"|"own/../deals/"|')}""#;
    sh(&cluster, planted).succeeds();
    let export = |options| {
        sh(&cluster, &format!("client 0 export deals/ --decrypt --layout csv --out - {options}"))
    };
    assert!(export("").succeeds().says(&["'deals/', 'own/'"]).stdout.contains("918273645"));
    let limited = export("--only-seal deals/").succeeds().stdout;
    assert!(
        limited.contains("410")
            && limited.contains("sealed input")
            && !limited.contains("918273645"),
        "{limited}"
    );
    assert!(export("--only-seal own/").succeeds().stdout.contains("(sealed)"));
    export("--only-seal own/../deals/").exits(3).says(&["no seal begins with"]);
    let again = r#"client 1 put deals/9 '{ "$opened": "a claim", "memo": "\ud800" }'; client 1 get deals/ --prefix >before
        client 0 export deals/ --decrypt --out deals.jsonl; client 0 import deals.jsonl; client 1 get deals/ --prefix | cmp - before"#;
    sh(&cluster, again).succeeds();
}

#[test]
fn import_refuses_a_rendering_of_the_values_however_it_was_saved() {
    let cluster = Cluster::start_with(&Setup::raft());
    let files = r#"client 0 put t/1 '{"zip":"01067","amount":12}'; client 0 export t/ --out t.csv; client 0 export t/ --out t.jsonl
        tr -d '"\r' <t.csv | tail -c +4 | tr , ';' >semicolons.csv; sed '1s/.*/\U&/; s/$/;sum/' semicolons.csv >edited.csv
        printf 'key,value\nt/1,(sealed)\n' >placeholder.csv; printf 'key,version,revision\nbolt,2,B\n' >parts.csv"#;
    sh(&cluster, files).succeeds();
    for file in [
        "t.csv",
        "- <t.csv",
        "t.csv --key key",
        "t.csv --columns key,zip,amount,version,revision",
        "t.jsonl --key key",
        "semicolons.csv",
        "edited.csv",
        "placeholder.csv",
    ] {
        sh(&cluster, &format!("client 0 import {file}"))
            .exits(3)
            .says(&["conclave export", ".jsonl"]);
    }
    assert_eq!(sh(&cluster, "client 0 get t/1 -w json").json()["version"], 1);
    sh(&cluster, "client 0 import parts.csv; client 0 import t.csv --as-written --prefix copy/")
        .succeeds();
}
