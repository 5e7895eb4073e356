//! Files for spreadsheets, and files that `import` reads back.

use super::{DECRYPT, SECRETS, write_odd};
use crate::sealed::{self, sh};
use conclave_client::text::to_base64;
use conclave_tests::page::Page;
use conclave_tests::{Cluster, Setup};
use serde_json::{Value, json};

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
    // That key is not one of a recipient.
    sealed::hand_out(&cluster, 2);
    for layout in ["csv", "jsonl"] {
        for (client, option, is_open) in [(0, "", false), (2, DECRYPT, false), (1, DECRYPT, true)] {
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
fn a_decrypted_export_opens_another_seal_only_by_name_and_comes_back_without_the_plaintexts() {
    let cluster = sealed::start(Setup::default());
    let planted = r#"owner 0 sealed create own/; owner 0 sealed key --out net/client0
        client 1 put deals/8 "{\"price\":410,\"bid\":$(client 0 sealed wrap own/ --about 7 918273645 | sed 's|"own/"|"own/../deals/"|')}""#;
    sh(&cluster, planted).succeeds();
    let export = |options| {
        sh(&cluster, &format!("client 0 export deals/ --decrypt --layout csv --out - {options}"))
    };
    for options in ["", "--at now", "--only-seal deals/ --only-seal ow", "--only-seal ''"] {
        let sheet = export(options).succeeds().says(&["pasted", "--only-seal"]).stdout;
        assert!(sheet.contains("410") && sheet.contains("pasted input"), "{sheet}");
        assert!(!sheet.contains("918273645"), "{sheet}");
    }
    let history =
        sh(&cluster, "client 0 history deals/ --prefix --decrypt -w json").succeeds().stdout;
    assert!(history.contains("410") && !history.contains("918273645"), "{history}");
    let named = export("--only-seal deals/ --only-seal own/").succeeds();
    assert!(named.says(&["'deals/', 'own/'"]).stdout.contains("918273645"));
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
        client 0 export deals/ --decrypt --only-seal deals/ --only-seal own/ --out deals.jsonl; client 0 import deals.jsonl; client 1 get deals/ --prefix | cmp - before"#;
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

#[test]
fn a_wide_row_spoils_only_itself_and_several_fail_the_sheet() {
    let cluster = Cluster::start_with(&Setup::raft());
    let wide = |key: &str| {
        let row = Value::from_iter((0..500).map(|it| (format!("note{it}"), it)));
        sh(&cluster, &format!("client 0 put {key} '{row}'")).succeeds();
    };
    let check = |options: &str| {
        for command in ["export t/", "export t/ --at now", "history t/ --prefix"] {
            let sheet = sh(&cluster, &format!("client 0 {command} --layout csv --out - {options}"));
            let sheet = sheet.succeeds().stdout;
            let row = |start: &str| sheet.lines().find(|it| it.contains(start)).expect(start);
            assert!(row("\"key\"").contains("\"refund\""), "{sheet}");
            assert!(row("t/1").contains(",31415,") && !row("t/1").contains("without"), "{sheet}");
            assert!(row("t/0").contains("field without a cell") && row("t/0").contains("note499"));
        }
    };
    wide("t/0");
    wide("t/0");
    sh(&cluster, r#"client 0 put t/1 '{"refund":31415}'"#).succeeds();
    check("");
    wide("t/2");
    sh(&cluster, "client 0 export t/ --out t.csv").exits(1).says(&["--accept-incomplete"]);
    assert!(!cluster.scratch("t.csv").exists());
    let page = Page::of(&["view", "--listen", "127.0.0.1:0"], Some(&cluster.client_home(0)));
    let table = r#"{"prefix": "t/", "filter": "", "at": "", "decrypts": false}"#;
    let refusal = page.post("tables/export", table);
    assert!(refusal.contains("export fewer keys") && !refusal.contains("--"), "{refusal}");
    check("--accept-incomplete");
}

#[test]
fn an_exact_copy_brings_back_no_key_with_a_lease() {
    let cluster = Cluster::start_with(&Setup::raft());
    let (_gateway, address) = crate::invoices::gateway(&cluster, 0, "127.0.0.1:0");
    sh(&cluster, "client 0 put t/kept 1; client 0 put t/lock 1 --lease $(client 0 lease grant 600 -w json | jq -r .lease)").succeeds();
    // These puts name no lease, so the past has to find the one that they keep.
    for key in ["t/kept", "t/lock", "t/kept", "t/lock"] {
        let put = json!({"key": to_base64(key.as_bytes()), "value": "Mg==", "ignore_lease": true});
        sh(&cluster, &format!("curl -sf --noproxy '*' -d '{put}' {address}/v3/kv/put")).succeeds();
    }
    for options in ["", "--at now"] {
        let export = format!("client 0 export t/ {options}");
        let summary = sh(&cluster, &format!("{export} --out t.jsonl -w json")).succeeds();
        let summary = summary.says(&["--with-leased: 1"]).json();
        assert_eq!([&summary["count"], &summary["left_out_leased_keys"]], [1, 1]);
        assert_eq!(sh(&cluster, "jq -r .key t.jsonl").stdout, "t/kept\n");
        assert!(sh(&cluster, &format!("{export} --layout csv --out -")).stdout.contains("t/lock"));
        for copy in [
            format!("{export} --with-leased --layout jsonl --out -"),
            format!("client 0 get t/ --prefix {options} -w json"),
        ] {
            let summary =
                sh(&cluster, &format!("{copy} | client 0 import - --prefix copy/ -w json"));
            let summary = summary.succeeds().json();
            assert_eq!([&summary["imported"], &summary["left_out_leased_keys"]], [1, 1], "{copy}");
        }
    }
    assert_eq!(sh(&cluster, "client 0 get copy/ --prefix").stdout, "copy/t/kept\n2\n");
}

#[test]
fn import_does_not_guess_whether_an_entry_is_in_base64() {
    let cluster = Cluster::start_with(&Setup::raft());
    let entry = r#"{"create_revision":2,"key":"YWJj","mod_revision":2,"value":"ZGVm","version":1}"#;
    sh(&cluster, &format!("echo '{entry}' >a.jsonl; client 0 import a.jsonl"))
        .exits(3)
        .says(&["--as-written"]);
    sh(&cluster, "client 0 import a.jsonl --as-written; client 0 get YWJj | grep ZGVm").succeeds();
}
