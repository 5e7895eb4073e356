//! The console's screen "Ledger" in a browser.

use conclave_client::{Client, browse};
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::types::Sequence;
use conclave_tests::browser::Browser;
use conclave_tests::cluster::{Cluster, Setup};
use conclave_tests::wait;
use serde_json::json;
use std::collections::BTreeSet;

use super::until_true;
use crate::pruning::{prune_through, pruning_after};
use crate::view::open;

const ENTER: &str = "\u{e006}";
const ESCAPE: &str = "\u{e00c}";

/// Puts each download into `saved`, under its name.
const KEEP_DOWNLOADS: &str =
    "void (window.saved = {}, URL.createObjectURL = file => (window.file = file, ''),
    HTMLAnchorElement.prototype.click = function () { saved[this.download] = file })";

/// Drops a file on the screen. `content` is an expression of JavaScript.
fn drop_file(browser: &Browser, name: &str, content: &str) {
    browser.run(&format!(
        "(data => (data.items.add(new File([{content}], {})), document.querySelector('.drop').dispatchEvent(\
         new DragEvent('drop', {{ dataTransfer: data, bubbles: true, cancelable: true }}))))(new DataTransfer())",
        json!(name)
    ));
}

fn go(browser: &Browser, address: &str) {
    browser.run(&format!("location.hash = {}", json!(address)));
}

/// Runs one transaction of these lines.
fn transact(cluster: &Cluster, client: usize, lines: &[String]) {
    cluster
        .conclave_with_input(client, &["txn"], &format!("\n{}\n\n", lines.join("\n")))
        .succeeds();
}

/// The number of different requests in the ledger. Neither its height nor the replicas' counter tells that: an idle
/// primary adds empty blocks, and orders a request again if a backup's copy arrives after the decision.
fn distinct_requests(cluster: &Cluster) -> usize {
    let home = ClientHome::load(cluster.client_home(1)).expect("a home");
    let tip = cluster.wait_settled(1);
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::connect(home).expect("a client").with_timeout(wait::DEADLINE);
        let mut ledger = browse::Browser::open(&client).await.expect("the replicas run");
        let mut digests = BTreeSet::new();
        for height in (1..=tip).map(Sequence) {
            let block = ledger.block(height, 0, u32::MAX).await.expect("nothing is pruned");
            digests.extend(block.requests.iter().map(|it| it.request.digest()));
        }
        client.close().await;
        digests.len()
    })
}

fn write_shipments(cluster: &Cluster) {
    let others = "customs/hold/7 invoice/2291 policy/12 shipment/3 shipment/4 shipment/6 shipment/7 \
                  shipment/70 tariff/eu vessel/aurora";
    transact(cluster, 0, &Vec::from_iter(others.split(' ').map(|key| format!("put {key} draft"))));
    transact(
        cluster,
        1,
        &["put shipment/7 cancelled", "put shipment/3 sailing"].map(str::to_owned),
    );
    transact(cluster, 0, &["del shipment/6", "del shipment/7"].map(str::to_owned));
    let values = [
        "loaded in Felixstowe",
        "insured for €240,000",
        "arrived in Rotterdam",
        "customs cleared",
        "delivered",
    ];
    for (index, value) in values.into_iter().enumerate() {
        cluster.conclave(index % 2, &["put", "shipment/7", value]).succeeds();
    }
}

#[test]
fn a_key_is_found_in_the_tree_and_each_version_has_its_block_and_receipt() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    // A client orders a read after a quarter of this timeout, which would add a request.
    let cluster = Cluster::start_with(&Setup::default().limit("view_change_timeout_ms", 40_000));
    write_shipments(&cluster);
    cluster.wait_settled(1);
    let requests = || distinct_requests(&cluster);
    let before = requests();
    let page = open(&cluster);
    browser.open(&format!("{}#ledger", page.url()));
    browser.until_text(".one-block", "Signed by 3 of 4");
    browser.click("[data-folder='shipment/']");
    browser.until_text("[data-key='shipment/6']", "deleted");
    browser.until_text(".keys .head", "Agreed");
    go(&browser, "#ledger/block/2");
    browser.until_text(".one-block h2", "Block 2");
    browser.click("[aria-label='Block before']");
    browser.until_text(".one-block", "Genesis");
    browser.inspect("ledger-idle");
    assert_eq!(requests(), before, "browsing orders nothing");

    browser.click("[data-key='shipment/7']");
    browser.until_text("h1", "shipment/7 has five versions, and none is missing.");
    browser.until_text(".history .head", "Proven");
    browser.until_text(".earlier", "The replicas agree that this was the only deletion.");
    browser.click("[aria-label='Get the receipt of version 4']");
    browser.until_text(".result", "set shipment/7 to “customs cleared”");
    browser.until_text(".transaction[aria-current]", "put shipment/7");
    browser.inspect("ledger");
    browser.prefer(&[("prefers-color-scheme", "dark")]);
    assert!(!browser.text(".result").contains("Change one letter"));
    browser.run(super::AS_DEMO);
    browser.click(".result button");
    browser.until_text(".result", "This proves nothing.");
    browser.click(".earlier button");
    browser.until_text(".versions", "cancelled");
    browser.inspect("ledger-altered-dark");
    browser.prefer(&[]);
    assert_eq!(requests(), before + 2, "a history adds a session and a read");

    let receipt = cluster.conclave(0, &["receipt", "get", "shipment/7", "--out", "-"]).succeeds();
    drop_file(&browser, "mine.json", &json!(receipt.stdout).to_string());
    browser.until_text(".result", "set shipment/7 to “delivered”");
    let proof = cluster.conclave(0, &["get", "shipment/3", "--proof", "-"]).succeeds();
    drop_file(&browser, "value.json", &json!(proof.stdout).to_string());
    browser.until_text(".result", "shipment/3 was “sailing”");
    drop_file(&browser, "photo.png", "new Uint8Array([137, 80, 78, 71, 0, 255])");
    browser.until_text(".result", "This file is not a receipt.");
    drop_file(&browser, "film.mp4", "new Uint8Array(100e6)");
    browser.until_text(".result", "This file has 100 MB, and a receipt has at most 64 MiB.");
    browser.click("[data-key='shipment/6']");
    browser.until_text("h1", "shipment/6 was deleted.");
    browser.inspect("ledger-deleted");

    browser.until_text(".following", "Live, at revision");
    let changes =
        ["put shipment/5 new", "put shipment/6 back", "del shipment/4", "put quay/1 free"];
    transact(&cluster, 0, &changes.map(str::to_owned));
    browser.until_text("[data-key='shipment/4']", "deleted");
    browser.until_text("li:has(> [data-key='shipment/4']) + li > [data-key='shipment/5']", "5");
    browser.until_text("li:has(> [data-folder='policy/']) + li", "quay/");
    browser.until_text("h1", "shipment/6 has changed since it was read.");
    browser.inspect("ledger-changed");
    browser.click(".ledger .actions button");
    browser.until_text("h1", "shipment/6 has one version");
    go(&browser, "#ledger/block/x");
    browser.until_text(".one-block", "A block's height is a whole number");
    go(&browser, "#ledger/block/99999");
    browser.until_text(".one-block", "There is no block 99999; the ledger ends at block");
    browser.click(".search input");
    browser.press(&format!("nothing{ENTER}"));
    browser.until_text(".history", "There is no key 'nothing'.");
    browser.until_text(".tree", "No key starts like this.");
    browser.inspect("ledger-mistakes");
    transact(&cluster, 0, &["put nothing now".to_owned()]);
    browser.click(".ledger .actions button");
    browser.until_text("h1", "nothing has one version");

    let named = "join desk acme; owner 0 clients add desk/client.join --role writer --prefix acme/ --name billing
        conclave --home desk put acme/7 paid";
    crate::sealed::sh(&cluster, named).succeeds();
    go(&browser, "#ledger/key/acme/7");
    browser.until_text(".versions", "acme (billing)");
}

#[test]
fn hostile_keys_and_values_stay_text_and_long_lists_come_in_pages() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    let key = format!("<img src=x onerror=alert(1)>\u{202e}%41#\\xff\\x00{}", "W".repeat(3000));
    let value = format!("<script>alert(1)</script>\u{202e}\\n\\x1b{}", "W".repeat(100_000));
    for value in ["", &value] {
        cluster.conclave(0, &["put", "--escapes", &key, value]).succeeds();
    }
    transact(&cluster, 0, &Vec::from_iter((0..30).map(|n| format!("put many/{n:02} v"))));
    transact(&cluster, 0, &Vec::from_iter((1..=120).map(|n| format!("put often v{n}"))));
    let page = open(&cluster);
    browser.open(&format!("{}#ledger", page.url()));
    browser.click(".tree a");
    browser.until_text("h1", "<img src=x onerror=aler… has two versions");
    browser.until_text(".versions", r"<script>alert(1)</script>\u{202e}\n\u{1b}WWW");
    browser.click(".get");
    browser.until_text(".result", "The request was carried out.");
    browser.until_text(".transaction", "<img src=x");
    browser.inspect("ledger-hostile");
    browser.click(".value");
    browser.until_text("dialog", "It has 100,030 bytes.");
    browser.until_text("dialog", &"W".repeat(100_000));
    browser.inspect("ledger-hostile-value");
    browser.press(ESCAPE);
    assert_eq!(browser.value("document.querySelectorAll('img, main script').length"), 0);

    browser.click("[data-folder='many/']");
    browser.click(".tree .link");
    browser.until_text("[data-key='many/29']", "29");
    go(&browser, "#ledger/key/often");
    browser.until_text(".earlier", "20 older versions are not shown.");
    browser.until_text(".transaction", "and 117 more");
    browser.inspect("ledger-long");
    browser.click(".earlier button");
    browser.until_text("h1", "often has 120 versions, and none is missing.");
}

#[test]
fn each_receipt_that_is_asked_for_is_saved_and_its_summary_is_of_the_chosen_version() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    let imported = ["put a first", "put k one", "put k two", "put z last"];
    transact(&cluster, 0, &imported.map(str::to_owned));
    cluster.conclave(0, &["put", "k", "three"]).succeeds();
    let page = open(&cluster);
    browser.open(&format!("{}#ledger/key/k", page.url()));
    browser.until_text("h1", "k has three versions");
    browser.run(KEEP_DOWNLOADS);
    // No reply arrives before the last click, as on a slow link.
    let frozen = page.freeze();
    for version in [3, 1, 2] {
        browser.click(&format!("[aria-label='Get the receipt of version {version}']"));
    }
    drop(frozen);
    until_true(&browser, "String(Object.keys(saved).sort()) === 'k-v1.json,k-v2.json,k-v3.json'");
    browser.until_text(".result", "set k to “two” and ran 3 more operations");

    transact(&cluster, 0, &["put d first", "del d", "put d second"].map(str::to_owned));
    go(&browser, "#ledger/key/d");
    browser.until_text("h1", "d has one version");
    browser.click(".earlier button");
    for (row, value) in [("first", "second"), ("last", "first")] {
        browser.click(&format!("tbody:{row}-of-type tr:last-child .get"));
        browser.until_text(".result", &format!("set d to “{value}”"));
    }
    drop(page);
    browser.click(".get");
    browser.until_text("dialog", "The receipt was not saved");
}

#[test]
fn a_binary_value_shows_its_size_and_hash_and_is_saved_as_it_is() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    for value in [r"Gr\xfc\xdfe", &r"\x00".repeat(2000)] {
        cluster.conclave(0, &["put", "--escapes", "scan", value]).succeeds();
    }
    let page = open(&cluster);
    browser.open(&format!("{}#ledger/key/scan", page.url()));
    // head -c 2000 /dev/zero | sha256sum
    let sha256 = "2da42fb1d7bd8524e83d5a1e332bad697c8769ba430770a19bec630eb8ffcaa8";
    let described = format!("2,000 bytes, SHA-256 {} {}", &sha256[..4], &sha256[4..8]);
    browser.until_text(".versions", &described);
    browser.until_text(".versions", "5 bytes, SHA-256");
    browser.run(KEEP_DOWNLOADS);
    browser.click(".get");
    browser.until_text(".result", &format!("set scan to {described}"));
    assert!(!browser.text("main").contains('\\'), "{}", browser.text("main"));
    browser.inspect("ledger-binary");
    browser.click(".value");
    browser.until_text("dialog", sha256);
    browser.inspect("ledger-binary-value");
    browser.click("dialog .save");
    until_true(&browser, "'scan-v2.bin' in saved");
    assert_eq!(browser.value("saved['scan-v2.bin'].text()"), "\0".repeat(2000));
}

#[test]
fn long_values_show_what_changed_and_nested_keys_show_their_ends() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    let key = "trade/europe/bill-of-lading-2026-000417";
    let bill = |holder, tons| {
        format!(
            r#"{{"goods":"copper cathodes","from":"Valparaíso","holder":"{holder}","to":"Rotterdam","tons":{tons}}}"#
        )
    };
    for (holder, tons) in [("acme", 410), ("globex", 410), ("initech", 395)] {
        cluster.conclave(0, &["put", key, &bill(holder, tons)]).succeeds();
        let terms = format!("{}{holder}", "clause ".repeat(1000));
        cluster.conclave(0, &["put", "trade/terms", &terms]).succeeds();
    }
    let page = open(&cluster);
    browser.open(&format!("{}#ledger/key/{key}", page.url()));
    browser.until_text(".value", &bill("initech", 395));
    let marked = || browser.value("[...document.querySelectorAll('ins')].map(it => it.innerText)");
    assert_eq!(marked(), json!(["initech", "395", "globex"]));
    browser.until_text(".tree [aria-current] .name :last-child", "000417");
    let lefts = "[...document.querySelectorAll('.tree bdi')].map(it => it.offsetLeft)";
    assert_eq!(browser.value(&format!("(([a, b, c]) => a < b && b < c)({lefts})")), true);
    browser.inspect("ledger-json");
    browser.click("[data-key='trade/terms']");
    browser.until_text(".value", "clause initech");
    assert_eq!(marked(), json!(["initech", "globex"]));
}

#[test]
fn with_raft_the_ledger_is_reported_and_a_stopped_cluster_gets_a_sentence() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let mut cluster = Cluster::start_with(&Setup::raft());
    write_shipments(&cluster);
    let page = open(&cluster);
    browser.open(&format!("{}#ledger/key/shipment/7", page.url()));
    browser.until_text("h1", "shipment/7 has five versions.");
    browser.until_text(".tree [aria-current]", "5 versions");
    browser.until_text(".one-block .head", "Reported");
    assert_eq!(browser.value("document.querySelectorAll('.ledger .proven, .get').length"), 0);
    browser.inspect("ledger-raft");
    cluster.stop_all();
    go(&browser, "#ledger/block/1");
    wait::until("the page to give up", || {
        let text = browser.text(".one-block");
        if text.starts_with("Block 1") && text.contains("Cannot reach any replica") {
            Ok(())
        } else {
            Err(text)
        }
    });
    browser.inspect("ledger-down");
}

#[test]
fn a_sealed_key_has_a_padlock_and_only_a_recipient_reads_and_discloses_it() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = crate::sealed::start(Setup::default());
    for price in ["EUR 41,000", "EUR 39,500"] {
        cluster.conclave(1, &["put", "deals/7", price]).succeeds();
    }
    let page = open(&cluster);
    browser.open(&format!("{}#ledger/key/deals/7", page.url()));
    browser.until_text(".padlock", "The values under deals/ are sealed for acme and globex.");
    browser.click("[aria-label='Disclose version 1']");
    browser.until_text(".result", "The request was carried out.");
    browser.until_text(".result", "set deals/7 to “EUR 41,000”");
    browser.inspect("ledger-sealed");
    browser.click("[aria-label='Get the receipt of version 2']");
    browser.until_text(".result", "set deals/7 to “(sealed)”");

    let page = conclave_tests::page::Page::of(
        &["view", "--listen", "127.0.0.1:0"],
        Some(&cluster.client_home(2)),
    );
    browser.open(&format!("{}#ledger/key/deals/7", page.url()));
    browser.until_text(".versions", "(sealed)");
    assert!(!browser.text(".history").contains("Disclose"));
    browser.inspect("ledger-sealed-for-others");

    cluster.owner(0, &["sealed", "remove", "deals/", "globex"]).succeeds();
    browser.open("about:blank");
    browser.open(&format!("{}#ledger/key/deals/7", page.url()));
    browser.until_text(".padlock", "are sealed for acme.");
}

#[test]
fn a_key_shows_its_value_after_its_blocks_were_pruned() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let mut cluster = pruning_after(Setup::raft(), |it| write_shipments(it));
    cluster.start_all();
    cluster.wait_ready();
    prune_through(&cluster, "load", cluster.height());
    let page = open(&cluster);
    browser.open(&format!("{}#ledger/key/shipment/7", page.url()));
    browser.until_text(".versions .whole", "delivered");
    browser.until_text(".earlier", "pruned");
    browser.inspect("ledger-pruned");
}
