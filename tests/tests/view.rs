//! The page of `conclave view`, as other pages in the same browser and other machines see it.

use conclave_tests::cluster::Cluster;
use conclave_tests::page::Page;

pub(crate) fn open(cluster: &Cluster) -> Page {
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
    let expired = page.get("/");
    assert!(expired.starts_with("HTTP/1.1 404") && expired.contains("at each start"), "{expired}");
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
    let module = page.get(&format!("{path}page/main.js")).to_lowercase();
    assert!(module.contains("content-type: text/javascript"), "{module}");
    assert!(module.contains("script-src 'self';") && !module.contains("unsafe-inline"), "{module}");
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
fn a_block_is_always_shown_with_the_same_signers() {
    let cluster = Cluster::start();
    for _ in 0..10 {
        cluster.conclave(0, &["put", "k", "v"]).succeeds();
    }
    let (tip, page) = (cluster.wait_settled(1), open(&cluster));
    let blocks = || {
        [tip - 5, tip].map(|last| {
            let response = page.get(&format!("{}chain/{last}/5", page.path));
            response.split_once("\r\n\r\n").expect("a body").1.to_owned()
        })
    };
    let first = blocks();
    assert_eq!(first.concat().matches("signature").count(), 30, "{first:?}");
    for _ in 0..12 {
        assert_eq!(blocks(), first);
    }
}
