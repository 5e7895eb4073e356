//! The console's screen "Members" in a browser.

use conclave_tests::browser::Browser;
use conclave_tests::cluster::Cluster;
use conclave_tests::page::Page;
use conclave_tests::{binaries, command, wait};

use super::count;

#[test]
fn an_owner_approves_a_proposal_on_the_page_and_prefixes_stay_text() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    cluster.wait_ready();
    let owner = |id: usize| cluster.nodes[id].home.join("owner").to_string_lossy().into_owned();
    let as_owner = |id: usize, arguments: &[&str]| {
        let home = owner(id);
        command::run_with_input(
            &binaries::conclave(),
            [arguments, &["--home", &home]].concat(),
            "",
            wait::DEADLINE,
        )
    };
    let hostile = format!("<img src=x>{}", "W".repeat(200));
    let propose = ["propose", "organization", "Baltic Port Authority", "--prefix", &hostile];
    let id = wait::until("the replicas to name their owners", || {
        let proposed = as_owner(0, &propose);
        if proposed.stdout.is_empty() { Err(proposed.stderr) } else { Ok(proposed.stdout) }
    });
    as_owner(1, &["approve", id.trim()]).succeeds();
    let view = ["view", "--listen", "127.0.0.1:0", "--owner", &owner(2)];
    let page = Page::of(&view, Some(&cluster.client_home(0)));
    browser.open(&format!("{}#members", page.url()));
    browser.until_text("h1", "one proposal waits for votes");
    browser.until_text(".ballot", "One more passes it.");
    assert_eq!(count(&browser, "[data-approve]"), 1, "only this owner's vote has a button");
    browser.inspect("members");
    browser.click("[data-approve='2']");
    browser.until_text("h1", "Five organizations share this ledger, and no proposal is open.");
    browser.until_text(".organizations", "<img src=x>");
    browser.until_text(".closed", "Passed");
    assert_eq!(count(&browser, "img"), 0);
    browser.inspect("members-passed");
}
