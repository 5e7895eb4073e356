//! The console's screen "Applications" in a browser, and the vote on a module.

use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::applications::Deploy;
use conclave_protocol::governance::{Motion, Operation, Reply};
use conclave_tests::browser::Browser;
use conclave_tests::cluster::{Cluster, Setup};
use conclave_tests::page::Page;
use conclave_tests::wait;
use serde_json::json;

use super::{ENTER, ESCAPE, count};
use crate::invoices;
use crate::modules::deploy;
use crate::view::open;

const BANK: &[u8] = include_bytes!("../../../examples/modules/bank.wasm");

/// Puts the next download into `saved`.
const KEEP_DOWNLOAD: &str = "void (URL.createObjectURL = file => (window.saved = file, ''), HTMLAnchorElement.prototype.click = () => {})";

#[test]
fn a_configuration_is_approved_and_the_newest_events_are_shown() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    cluster.wait_owned();
    deploy(
        &cluster,
        &["invoices", "1", "--setup", r#"{"banks":[]}"#],
        &["--module", invoices::MODULE],
    )
    .succeeds();
    let setup = r#"{"banks":["initech"]}"#;
    let id = cluster.owner(0, &["propose", "configure", "invoices", setup]).succeeds().stdout;
    cluster.owner(1, &["approve", id.trim()]).succeeds();
    let owner = cluster.nodes[3].home.join("owner");
    let view = ["view", "--listen", "127.0.0.1:0", "--owner", &owner.to_string_lossy()];
    let page = Page::of(&view, Some(&cluster.client_home(0)));
    browser.open(&format!("{}#members", page.url()));
    browser.until_text(".proposals", setup);
    browser.inspect("members-configuration");
    super::members::approve(&browser, "article");
    browser.until_text(".closed", "onfigure the application");
    browser.click("#tabs [href='#applications']");
    browser.until_text(".emitted", setup);
    cluster.conclave(0, &["call", "invoices", &invoices::drafts(0..30, 1 << 50)]).succeeds();
    browser.until_text(".emitted li", "acme/29");
    assert_eq!(count(&browser, ".emitted li"), 20);
    browser.inspect("applications-events");
    let [long, longer] = ["a", "b"].map(|it| it.repeat(64));
    for name in [&long, &longer] {
        cluster.pass(&["organization", name]);
    }
    let banks = json!({"banks": [long, longer, "globex", "initech", "umbrella"]});
    cluster.pass(&["configure", "invoices", &banks.to_string()]);
    browser.until_text(".emitted li", &long);
    assert!(!browser.text(".emitted li").contains("umbrella"));
    browser.click(".emitted .in-full");
    browser.until_text("dialog", "\"umbrella\"");
    browser.inspect("applications-event");
    browser.press(ESCAPE);

    let bid = r#"client 1 call invoices '{"accept":["acme/7"]}'; join desk initech
        pass organization initech --prefix initech/
        owner 2 clients add desk/client.join --role writer --prefix initech/ --calls invoices
        owner 0 sealed recipient >file; owner 2 sealed create initech/acme/ file
        owner 0 sealed key --out net/client0; owner 2 sealed key --out desk
        rate=$(conclave --home desk sealed wrap initech/acme/ --about acme/7 150)
        conclave --home desk call invoices '{"bid":{"id":"acme/7","rate":'$rate'}}'"#;
    crate::sealed::sh(&cluster, bid).succeeds();
    browser.until_text(".emitted li", r#""about":"acme/7","$opened":150"#);
    browser.open(&format!("{}#ledger/key/invoices/inv/rows/acme/7", page.url()));
    browser.until_text(".versions", "$opened");
    browser.inspect("ledger-sealed-input");
    browser.click("#tabs [href='#members']");
    browser.until_text("body", "calls only invoices");
    browser.inspect("members-limited");
}

#[test]
fn a_module_is_approved_by_its_digest_and_replies_and_refusals_have_receipts() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    let owner = cluster.nodes[3].home.join("owner");
    let view = ["view", "--listen", "127.0.0.1:0", "--owner", &owner.to_string_lossy()];
    let page = Page::of(&view, Some(&cluster.client_home(0)));
    browser.open(&format!("{}#applications", page.url()));
    browser.until_text("h1", "No application is deployed.");
    browser.inspect("applications-none");

    // The balance has more bits than a browser's numbers.
    vote_for_bank(&cluster, r#"{"acme": 9007199254741003}"#, 3);
    browser.until_text("h1", "bank waits for votes.");
    browser.click(".deployments a");
    let digest = conclave_module::digest(BANK).to_string();
    browser.until_text(".proposals", &digest);
    assert!(!browser.text(".proposals").contains("evidence"));
    browser.inspect("members-module");
    browser.click("[data-approve='3']");
    browser.press(&format!("{}{ENTER}", conclave_module::digest(b"another")));
    browser.until_text("dialog", "its SHA-256 differs");
    browser.inspect("members-other-module");
    browser.run("document.querySelector('dialog input').select()");
    browser.press(&format!("{digest}  bank.wasm{ENTER}"));
    browser.until_text(".closed", "Passed");
    browser.click("#tabs [href='#applications']");
    browser.until_text("h1", "bank runs version 1, which four organizations approved.");
    assert_eq!(browser.text(".digest"), digest);
    assert_eq!(browser.text(".approvers"), "acme\nglobex\ninitech\numbrella");

    browser.click(".samples button:last-child");
    assert_eq!(browser.value("document.querySelector('textarea').value.includes('payroll')"), true);
    send(
        &browser,
        r#"{"transfer": {"from": "acme", "to": "globex", "amount": 10}}"#,
        "9007199254740993",
    );
    assert!(verified_receipt(&browser, &cluster).contains("9007199254740993"));
    browser.inspect("applications-reply");
    // Neither a double click nor a held key pays again, as the query below shows.
    browser.run("document.querySelector('#send').dispatchEvent(new MouseEvent('click', {detail: 2, cancelable: true}))");
    browser.run("document.querySelector('textarea').dispatchEvent(new KeyboardEvent('keydown', {key: 'Enter', ctrlKey: true, repeat: true}))");
    let theft = r#"{"transfer": {"from": "<img src=x>", "to": "acme", "amount": 1}}"#;
    send(&browser, theft, "acme does not own the account <img src=x>");
    assert_eq!(count(&browser, "img"), 0);
    assert!(verified_receipt(&browser, &cluster).contains("does not own"));
    browser.prefer(&[("prefers-color-scheme", "dark")]);
    browser.inspect("applications-refusal-dark");
    send(
        &browser,
        r#"{"transfer": {"from": "acme", "to": "globex", "amount": "1"}}"#,
        "transfer.amount",
    );
    send(&browser, r#"{"to" 1}"#, "line 1 column 7");
    browser.click("[data-kind=Query]");
    send(&browser, r#"{"balance": "globex"}"#, "The query has a reply.");
    assert_eq!(browser.text(".outcome code"), "10");
    browser.run("location.hash = '#applications/escrow'");
    browser.until_text("h1", "No application has this name.");
}

#[test]
fn a_failed_deployment_says_why_and_with_raft_a_reply_has_no_receipt() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start_with(&Setup::raft());
    vote_for_bank(&cluster, r#"{"<img src=x>": 1}"#, cluster.nodes.len());
    let page = open(&cluster);
    browser.open(&format!("{}#members", page.url()));
    browser.click(".closed a");
    browser.until_text("h1", "bank had its votes, but its deployment failed.");
    browser.until_text(".caught", "<img src=x>");
    assert_eq!((count(&browser, "img"), count(&browser, ".caught")), (0, 1));
    browser.inspect("applications-failed");

    vote_for_bank(&cluster, r#"{"acme": 100}"#, cluster.nodes.len());
    browser.until_text("h1", "bank runs version 1");
    let transfer = r#"{"transfer": {"from": "acme", "to": "globex", "amount": 10}}"#;
    send(&browser, transfer, "There is no receipt.");
    assert_eq!(browser.text(".outcome code"), "90");
    assert_eq!(count(&browser, ".mark.proven, .mark.agreed"), 0);
    browser.inspect("applications-raft");
}

/// Lets so many owners vote for the bank. They use the library, since the commands refuse a deployment that would fail.
fn vote_for_bank(cluster: &Cluster, setup: &str, owners: usize) {
    let deploy = Deploy {
        application: "bank".into(),
        version: 1,
        prefix: "bank/".into(),
        setup: setup.into(),
        without: Vec::new(),
    };
    let motion = Motion::DeployModule { deploy, digest: conclave_module::digest(BANK) };
    let mut vote = Operation::Propose { motion, evidence: BANK.to_vec() };
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        for node in &cluster.nodes[..owners] {
            let home = ClientHome::load(node.home.join("owner")).expect("a home");
            let owner = Client::connect(home).expect("a client").with_timeout(wait::DEADLINE);
            owner.govern(&vote).await.expect("the vote counts");
            if let Ok(Reply::Overview(overview)) =
                owner.govern(&Operation::Show).await.map(|it| it.reply)
                && let Some(open) = overview.governance.proposals.first()
            {
                vote = Operation::Approve(open.id);
            }
            owner.close().await;
        }
    });
}

#[test]
fn a_table_is_a_grid_whose_download_is_the_export() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = crate::scripts::with_module("invoices", r#"{"banks":[]}"#);
    let invoice = |number| json!({"number": number, "buyer": "globex", "amount": number * 10, "due_ms": 4_102_444_800_000_u64, "document": format!("{number:064}")});
    let register = json!({"register": Vec::from_iter((1..=130).map(invoice))}).to_string();
    cluster.conclave(0, &["--timeout", "60s", "call", "invoices", &register]).succeeds();
    let page = Page::of(
        &["view", "--listen", "127.0.0.1:0", "--timeout", "60s"],
        Some(&cluster.client_home(0)),
    );
    browser.open(&format!("{}#applications/invoices", page.url()));
    browser.click("button.rows");
    browser.until_text(".tabled", "Rows 1 to 100, after block");
    browser.until_text(".sheet", "acme/10\tacme\tglobex\t100\t");
    browser.inspect("rows");
    browser.click("button.following");
    browser.until_text(".tabled", "Rows 101 to 130, after block");
    browser.run(KEEP_DOWNLOAD);
    browser.click(".tabled .main");
    browser.until_text(".tabled", "Saved invoices-inv-rows-block-");
    let exported = cluster
        .conclave(0, &["export", "invoices/inv/rows/", "--layout", "csv", "--out", "-"])
        .succeeds();
    assert_eq!(browser.value("saved.text()").as_str(), exported.stdout.strip_prefix('\u{feff}'));
    browser.click(".tabled .extract");
    browser.until_text(
        ".tabled",
        "It is proven that the ledger had exactly 130 rows under the prefix",
    );
    assert_eq!(browser.value("saved.slice(0, 16).text()"), "conclave extract");

    let before = cluster.height();
    cluster.conclave(1, &["call", "invoices", r#"{"accept":["acme/130"]}"#]).succeeds();
    let enter = |name: &str, text: &str, event: &str| {
        browser.run(&format!(
            "Object.assign(document.querySelector('[name={name}]'), {{ value: '{text}' }}).dispatchEvent(new Event('{event}'))"
        ));
    };
    enter("filter", "acme/13", "input");
    browser.until_text(".tabled", "Rows 1 to 2, after block");
    browser.until_text(".sheet", "accepted");
    enter("at", "01/02/2026", "change");
    browser.until_text(".tabled", "write 2026-02-01 or 2026-01-02");
    enter("at", &format!("block:{before}"), "change");
    browser.until_text(".tabled", &format!("Rows 1 to 2, after block {before}."));
    assert!(
        !browser.text(".sheet").contains("accepted")
            && browser.text(".sheet").contains("Written by")
    );
    browser.inspect("rows-past");
    browser.click(".sheet tbody tr:last-child td:nth-child(2)");
    browser.until_text("h1", "has two versions");
    assert_eq!(browser.complaints(), [""; 0]);
}

#[test]
fn the_grid_and_its_download_are_of_the_block_that_the_page_names() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = crate::scripts::with_module("invoices", r#"{"banks":[]}"#);
    let register = |numbers| {
        let call = [
            "call",
            "invoices",
            &invoices::drafts(numbers, 1 << 50),
            "--timeout=60s",
            "-w",
            "json",
        ];
        let height =
            cluster.conclave(0, &call).succeeds().json()["height"].as_u64().expect("a height");
        cluster.wait_settled(height);
        height
    };
    // Waits for these rows in the grid, and checks its download and the ledger at the named block.
    let assert_rows = |range: &str, all: usize| {
        let start = format!("Rows {range}, after block ");
        browser.until_text(".tabled", &start);
        let text = browser.text(".tabled");
        let block = text.split_once(&start).and_then(|it| it.1.split('.').next()).expect("a block");
        browser.click(".tabled .main");
        browser.until_text(".tabled", &format!("Saved invoices-inv-rows-block-{block}.csv"));
        assert_eq!(
            browser.value("saved.text()").as_str().map(|it| it.lines().count()),
            Some(1 + all)
        );
        let at = format!("--at=block:{block}");
        let export = ["export", "invoices/inv/rows/", &at, "--layout=csv", "--out=-"];
        assert_eq!(cluster.conclave(0, &export).succeeds().stdout.lines().count(), 1 + all);
    };
    let first = register(0..72);
    register(72..111);
    let page = Page::of(
        &["view", "--listen", "127.0.0.1:0", "--timeout", "60s"],
        Some(&cluster.client_home(0)),
    );
    browser.open(&format!("{}#applications/invoices/rows", page.url()));
    browser.until_text(".tabled", "Rows 1 to 100");
    browser.run(KEEP_DOWNLOAD);
    register(111..120);
    browser.click("button.following");
    assert_rows("101 to 111", 111);

    browser.click("[name=at]");
    browser.press(&format!("block:{first}{ENTER}"));
    assert_rows("1 to 72", 72);
    browser.click("[name=at]");
    browser.press(ESCAPE);
    assert_rows("1 to 100", 120);

    register(120..125);
    browser.run("document.querySelector('.sheet table').id = 'old'");
    browser.click(".refresh");
    browser.until_text(".sheet table:not(#old)", "key");
    assert_rows("1 to 100", 125);

    // The click on the button is all that ends this typing.
    browser.click("[name=at]");
    browser.press(&format!("block:{first}"));
    browser.click(".tabled .main");
    browser.until_text(".tabled", &format!("Saved invoices-inv-rows-block-{first}.csv"));
    browser.until_text(".tabled", "Rows 1 to 72");
    browser.inspect("rows-saved");
}

/// Sends this input, and waits for these words in the result.
pub(super) fn send(browser: &Browser, input: &str, result: &str) {
    browser.run(&format!("document.querySelector('textarea').value = {}", json!(input)));
    browser.click("#send");
    browser.until_text(".outcome", result);
}

/// Takes the file that the result's button saves, and returns what `conclave receipt verify` prints for it.
pub(super) fn verified_receipt(browser: &Browser, cluster: &Cluster) -> String {
    browser.run(KEEP_DOWNLOAD);
    browser.run("window.saved = null");
    browser.click(".outcome .receipt");
    wait::until("the download", || {
        browser.value("Boolean(saved)").as_bool().filter(|it| *it).ok_or_else(String::new)
    });
    let (path, genesis) = (cluster.scratch("receipt.json"), cluster.genesis());
    std::fs::write(&path, browser.value("saved.text()").as_str().expect("text"))
        .expect("our own directory");
    let verify = [
        "receipt",
        "verify",
        &path.to_string_lossy(),
        "--genesis",
        &genesis.to_string_lossy(),
        "-w",
        "json",
    ];
    cluster.conclave(0, &verify).succeeds().stdout
}

#[test]
fn the_form_names_its_signer_and_wraps_a_secret_for_the_chosen_readers() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = invoices::start(Setup::default());
    let sh = |script: &str| crate::sealed::sh(&cluster, script).succeeds();
    sh(&format!(
        r#"client 0 call invoices '{}'; client 1 call invoices '{{"accept":["acme/7"]}}'
        owner 0 sealed recipient >file; owner 2 sealed create initech/acme/ file
        for id in 0 2; do owner $id sealed key --out net/client$id; done"#,
        invoices::drafts(7..8, 1 << 50)
    ));
    let page = Page::of(
        &["view", "--listen", "127.0.0.1:0", "--timeout", "60s"],
        Some(&cluster.client_home(2)),
    );
    browser.open(&format!("{}#applications/invoices", page.url()));
    browser.until_text(".invoke .caller", "initech");
    // The form has not seen this input being typed, and so has asked for no readers.
    let bid = r#"{"bid":{"id":"acme/7","rate":918273645}}"#;
    send(&browser, bid, "bid.rate is secret");
    send(&browser, r#"{"accept":["acme/7"],"x":1}"#, "may hold a secret; correct it");
    assert!(!browser.text(".outcome").contains("--"), "{}", browser.text(".outcome"));
    browser.click(".samples button:nth-of-type(3)");
    browser.until_text(".secrets", "Secret: bid.rate.");
    assert_eq!(
        browser.value("document.querySelector('textarea').value"),
        r#"{"bid":{"id":"text","rate":"secret"}}"#
    );
    assert_eq!(browser.value("document.querySelector('.invoke form').checkValidity()"), false);
    browser.until_text(".secrets select", "You, acme (initech/acme/)");
    browser.run("Object.assign(document.querySelector('[name=readers]'), { value: '0' }).form.about.value = 'acme/7'");
    send(&browser, bid, "The call took effect.");
    browser.until_text(".emitted li", r#""$opened":918273645"#);
    browser.inspect("applications-secret");
    let rival = sh("client 3 events invoices --last 1 --no-follow | client 3 sealed open").stdout;
    assert!(rival.contains("initech/acme/") && !rival.contains("918273645"), "{rival}");
    assert_eq!(browser.complaints(), [""; 0]);
}

#[test]
fn the_form_makes_the_opening_of_the_chosen_bid_and_says_that_it_publishes_the_value() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = crate::invoices::start(Setup::default());
    let script = format!(
        r#"client 0 call invoices '{}'; client 1 call invoices '{{"accept":["acme/7","acme/8"]}}'
        for i in 0 2; do owner $i sealed setup --out net/client$i; done
        for i in 7 8; do
            client 2 call invoices '{{"bid":{{"id":"acme/'$i'","rate":15'$i'}}}}' --wrap rate --about acme/$i --sealed-for acme
        done"#,
        crate::invoices::drafts(7..9, 1 << 50)
    );
    crate::sealed::sh(&cluster, &script).succeeds();
    let page = Page::of(&["view", "--listen", "127.0.0.1:0"], Some(&cluster.client_home(0)));
    browser.open(&format!("{}#applications/invoices", page.url()));
    browser.until_text(".samples", "award");
    browser.click(".samples button:nth-of-type(4)");
    browser.until_text(".openings", "This publishes a value.");
    browser.until_text(".openings", "Type the id first.");
    let edit = |change: &str| {
        browser.run(&format!(
            "(it => {{ it.value = it.value{change}; it.dispatchEvent(new Event('input')) }})(document.querySelector('.invoke textarea'))"
        ));
    };
    edit(".replace('text', 'acme/8').replace('text', 'initech')");
    let choose = |label: &str| {
        browser.until_text(".openings select", label);
        assert_eq!(browser.value("document.querySelector('.openings select').length"), 2);
        browser.run("Object.assign(document.querySelector('.openings select'), { value: '0' }).dispatchEvent(new Event('change'))");
    };
    let typed = || browser.value("document.querySelector('.invoke textarea').value").to_string();
    choose("158, by initech about acme/8");
    assert!(typed().contains(r#"\"158\""#), "{}", typed());
    edit(".replace('acme/8', 'acme/7')");
    assert!(!typed().contains(r#"\"158\""#), "{}", typed());
    choose("157, by initech about acme/7");
    browser.inspect("applications-opening");
    browser.click("#send");
    browser.until_text(".emitted", r#""rate":157"#);
}
