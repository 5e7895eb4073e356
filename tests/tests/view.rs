//! The page of `conclave view`, as a browser and as other pages in the same browser see it.

use conclave_config::Protocol;
use conclave_tests::browser::Browser;
use conclave_tests::cluster::{Cluster, Setup};
use conclave_tests::page::Page;
use conclave_tests::{crowd, wait};
use serde_json::{Map, Value};

fn open(cluster: &Cluster) -> Page {
    Page::of(&["view", "--listen", "127.0.0.1:0"], Some(&cluster.client_home(0)))
}

#[test]
fn the_page_shows_the_cluster_and_refuses_writes_from_other_sites() {
    let cluster = Cluster::start();
    cluster.wait_ready();
    let page = open(&cluster);
    let Page { host, path, .. } = &page;

    let shown = page.get(path);
    assert!(shown.starts_with("HTTP/1.1 200") && shown.contains("<title>Conclave"), "{shown}");
    assert!(shown.to_lowercase().contains("frame-ancestors 'none'"), "{shown}");
    assert!(page.get("/").starts_with("HTTP/1.1 404"), "the token is missing");
    // The request names another site, whose name resolves to this machine.
    let foreign = page.ask("GET", path, "Host: example.com\r\n", "", "\r\n\r\n");
    assert!(foreign.starts_with("HTTP/1.1 403"), "{foreign}");

    let headers = format!("Host: {host}\r\nContent-Type: application/json\r\n");
    let body = r#"{"key":"<b>k</b>","value":"v"}"#;
    let write = format!("{path}put");
    for origin in ["", "Origin: http://example.com\r\n", "Origin: null\r\n"] {
        let refused = page.ask("POST", &write, &format!("{headers}{origin}"), body, "\r\n\r\n");
        assert!(refused.starts_with("HTTP/1.1 403"), "{origin}: {refused}");
    }
    let written = page.post("put", body);
    assert!(written.starts_with("HTTP/1.1 200") && written.contains("receipt"), "{written}");
    assert_eq!(cluster.conclave(0, &["get", "<b>k</b>"]).succeeds().stdout, "<b>k</b>\nv\n");

    let picture = page.picture();
    assert_eq!(picture["replicas"].as_array().map(Vec::len), Some(4), "{picture}");
    assert_eq!(picture["quorum"], 3);
    // Replicas record the steps of blocks only once a client has asked for them.
    wait::until("the steps of a write", || {
        page.post("put", body);
        let picture = page.picture();
        let blocks = picture["blocks"].as_array().cloned().unwrap_or_default();
        let senders = |steps: &Value, step: &str| steps[step].as_object().map(Map::len);
        let whole = blocks.iter().map(|block| &block["steps"]).any(|steps| {
            senders(steps, "proposed") == Some(1)
                && senders(steps, "committed") >= Some(3)
                && steps["executed"].is_u64()
        });
        whole.then_some(()).ok_or_else(|| format!("{blocks:?}"))
    });
}

#[test]
fn the_page_is_served_to_this_machine_alone() {
    let cluster = Cluster::start();
    for command in [&["view"][..], &["demo", "--view"]] {
        let arguments = [command, &["--listen", "0.0.0.0:0"]].concat();
        cluster.conclave(0, &arguments).exits(3).says(&["other machines"]);
    }
}

#[test]
fn a_browser_shows_writes_and_failures_and_escapes_html_that_visitors_type() {
    let Some(browser) = Browser::start(1100, 1200) else { return };
    let mut cluster = Cluster::start();
    cluster.wait_ready();
    let page = open(&cluster);
    browser.open(&page.url());
    browser.until_text("#sentence", "takes writes: 4 of 4 replicas vote, and a quorum is 3.");
    // By keyboard alone: to the first field, a key, to the second, a value, and the form is sent.
    browser.run("document.querySelector('[name=key]').select()");
    browser.press("<b>key</b>\u{e004}<img src=x onerror=alert(1)>\u{e006}");
    browser.until_text("#path", "receipt");
    browser.until_text("#path", "on the disks of");
    browser.screenshot("write");
    let read = cluster.conclave(0, &["get", "<b>key</b>"]).succeeds().stdout;
    assert!(read.contains("<img src=x onerror=alert(1)>"), "{read}");
    let receipt = browser.value("document.querySelector('#path a').download");
    assert!(receipt.as_str().is_some_and(|name| name.ends_with(".json")), "{receipt}");

    cluster.nodes[2].kill();
    browser.until_text("#sentence", "no other may fail");
    browser.until_text("#sentence", "The cluster takes writes. No reply from");
    browser.until_text("#news", "is unreachable");
    cluster.nodes[3].kill();
    browser.until_text("#sentence", "Nothing can be written: 2 of 4 replicas");
    browser.screenshot("no-quorum");
    assert_eq!(browser.complaints(), Vec::<String>::new());
}

#[test]
fn a_narrow_screen_shows_all_replicas_and_that_raft_would_not_notice_a_lie() {
    let Some(browser) = Browser::start(400, 900) else { return };
    let setup = Setup { protocol: Protocol::Raft, replicas: 7, ..Setup::default() };
    let cluster = Cluster::start_with(&setup);
    cluster.wait_ready();
    let page = open(&cluster);
    browser.open(&page.url());
    browser.until_text("#sentence", "takes writes: 7 of 7 replicas vote, and a quorum is 4.");
    browser.until_text("#trust", "a lie would go unnoticed");
    assert_eq!(browser.value("document.querySelectorAll('#replicas tr').length"), 7);
    let wider = "document.documentElement.scrollWidth > document.documentElement.clientWidth";
    assert_eq!(browser.value(wider), false, "only the table may scroll sideways");
    browser.screenshot("narrow");
    assert_eq!(browser.complaints(), Vec::<String>::new());
}

#[test]
fn a_page_with_31_replicas_stays_smooth() {
    for (width, name) in [(1100, "crowd"), (400, "narrow-crowd")] {
        let Some(browser) = Browser::start(width, 1200) else { return };
        browser.open(&crowd::serve(31));
        browser
            .until_text("#sentence", "takes writes: 31 of 31 replicas vote, and a quorum is 21.");
        let pictures = || browser.value("rates.length").as_u64().unwrap_or(0);
        let (busy, before) = (browser.busy_seconds(), pictures());
        let shown = wait::until("fifty more pictures", || match pictures() - before {
            shown if shown >= 50 => Ok(shown),
            shown => Err(shown.to_string()),
        });
        // A user notices a task of 50 ms. One picture takes 15 ms.
        let each = (browser.busy_seconds() - busy) / shown as f64;
        assert!(each < 0.05, "a picture takes {each} s");
        let wider = "document.documentElement.scrollWidth > document.documentElement.clientWidth";
        assert_eq!(browser.value(wider), false, "only the table may scroll sideways");
        browser.screenshot(name);
        assert_eq!(browser.complaints(), Vec::<String>::new());
    }
}

#[test]
fn an_audience_breaks_the_cluster_of_a_demonstration_and_repairs_it() {
    let page = Page::of(&["demo", "--view", "--fast"], None);
    let until = |what: &str, holds: &dyn Fn(&serde_json::Value) -> bool| {
        wait::until(what, || {
            let picture = page.picture();
            if holds(&picture) { Ok(()) } else { Err(picture.to_string()) }
        });
    };
    let press = |what: &str| {
        let answer = page.post("ask", what);
        assert!(answer.starts_with("HTTP/1.1 202"), "{what}: {answer}");
    };
    until("the first step to wait", &|it| it["board"]["next"].is_string());
    press("\"next\"");
    until("the step's result", &|it| {
        it["board"]["next"].is_string() && it["board"]["lines"].to_string().contains("records/s")
    });
    press("\"skip\"");
    until("the audience's turn", &|it| it["board"]["replicas"].is_array());

    press(r#"{"replica":{"id":2,"act":"kill"}}"#);
    until("the replica to be dead", &|it| {
        it["board"]["replicas"][2] == "killed" && it["replicas"][2]["role"] == "unreachable"
    });
    press(r#"{"replica":{"id":2,"act":"repair"}}"#);
    let all_vote = |it: &serde_json::Value| {
        let replicas = it["replicas"].as_array();
        it["board"]["busy"] == false
            && replicas.is_some_and(|all| all.iter().all(|replica| replica["normal"] == true))
    };
    until("it to vote again", &all_vote);
    press(r#"{"replica":{"id":1,"act":"cut"}}"#);
    until("the others to miss it", &|it| {
        it["replicas"][1]["not_ready"].as_str().is_some_and(|why| why.contains("connected"))
    });
    press(r#"{"replica":{"id":1,"act":"repair"}}"#);
    until("it to be connected again", &all_vote);
    press(r#"{"replica":{"id":3,"act":"lie"}}"#);
    until("the others to hold proof", &|it| {
        page.post("put", r#"{"key":"k","value":"v"}"#);
        it["replicas"][0]["accused"].to_string().contains("Atlas")
    });
    if let Some(browser) = Browser::start(1100, 760) {
        browser.open(&page.url());
        browser.until_text("#sentence", "signed what no correct replica signs");
        browser.until_text("#acts", "Repair");
        browser.screenshot("demonstration");
        assert_eq!(browser.complaints(), Vec::<String>::new());
    }
}
