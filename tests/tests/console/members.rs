//! The console's screen "Members" in a browser.

use conclave_tests::browser::Browser;
use conclave_tests::cluster::{Cluster, Setup};
use conclave_tests::page::Page;
use conclave_tests::{binaries, command, wait};

use super::{count, until_true};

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

#[test]
fn a_warning_or_a_voter_that_is_down_keeps_the_page_from_voting_and_it_says_so_at_that_proposal() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let mut cluster = Cluster::start_with(&Setup { replicas: 5, ..Setup::default() });
    cluster.wait_owned();
    let propose = |motion: &[&str]| {
        cluster.owner(0, &[&["propose"], motion].concat()).succeeds().stdout.trim().to_owned()
    };
    let ids = [
        propose(&["organization", "Baltic", "--prefix", "baltic/*"]),
        propose(&["remove-replica", "3"]),
    ];
    let [odd, removal] = ids.each_ref().map(|id| format!("article:has([title^='{id}'])"));
    let owner = cluster.nodes[1].home.join("owner");
    let view = ["view", "--listen", "127.0.0.1:0", "--owner", &owner.to_string_lossy()];
    let page = Page::of(&view, Some(&cluster.client_home(0)));
    browser.open(&format!("{}#members", page.url()));
    let identity = format!("Proposal {}, about replica 3 of umbrella", &ids[1][..16]);
    browser.until_text(&removal, &identity);

    browser.click(&format!("{odd} [data-approve]"));
    browser.until_text(
        &format!("{odd} .refusal"),
        "No vote was cast, since a prefix is not a pattern",
    );
    browser.until_text(&odd, &format!("conclave approve {}", &ids[0][..16]));

    cluster.nodes[4].kill();
    browser.click(&format!("{removal} [data-approve]"));
    browser.until_text(&removal, "Checking…");
    assert_eq!(count(&browser, &format!("{removal} :is(.refusal, [data-approve])")), 0);
    browser.until_text(&format!("{removal} .refusal"), "Replica 4 is down");
    assert!(!browser.text(".proposals").contains("--force"));
    browser.inspect("members-refused");
    let open = cluster.conclave(0, &["proposals", "-w", "json"]).succeeds().json();
    let votes = [0, 1].map(|it| open["proposals"][it]["voted"].as_array().map(Vec::len));
    assert_eq!(votes, [Some(1); 2], "{open}");

    cluster.nodes[4].start();
    cluster.wait_ready();
    browser.click(&format!("{removal} [data-approve]"));
    browser.until_text(&removal, "approved it");
    until_true(&browser, "document.querySelectorAll('.refusal').length === 1");
    for id in [2, 4] {
        cluster.owner(id, &["approve", &ids[1]]).succeeds();
    }
    cluster.wait_changed(&[], &[3]);
    browser.until_text("h1", "one proposal waits");
    browser.until_text(".verdict p", "of the 4 voting replicas");
    browser.until_text(".closed", &identity);
}
