//! The page of `conclave demo --view` in a browser.

use conclave_tests::browser::Browser;
use conclave_tests::page::Page;
use conclave_tests::{binaries, wait};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use super::{ESCAPE, RIGHT, STILL, applications, count, until_true, write};

const PAGE_UP: &str = "\u{e00e}";
const PAGE_DOWN: &str = "\u{e00f}";

#[test]
fn a_presenter_tells_the_whole_story_with_a_clicker() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let page = Page::of(&["demo", "--view", "--fast"], None);
    browser.prefer(&[STILL]);
    browser.open(&page.url());
    let steps = [
        ("start", "none has to trust another", "That decides the block."),
        ("import", "3,000 shipments", "records a second"),
        ("read", "all get the same answer", "The value of manifest/"),
        ("deploy", "none of them can bypass", "Approved version 1 of custody."),
        ("handover", "the rules refused a theft", "is not on offer to Atlas"),
        ("receipt", "a forged amount fails", "The copy is refused"),
        ("seal", "only two can read it", "(sealed)"),
        ("kill", "no write was lost", "That elects the primary."),
        ("restart", "caught up by itself", "until it voted again"),
        ("lie", "its own signatures prove it", "Message B"),
        ("expel", "Baltic Port Authority has its seat", "until the newcomer voted"),
        ("wipe", "needed no backup", "of data were deleted"),
        ("tamper", "the check names block", "$940,000, and is exposed."),
        ("revoke", "revoked a stolen key", "Gate 5 stays shut."),
        ("receipts", "every receipt still holds", "From after the change"),
        ("fence", "its late order fails", "The late order is refused"),
        ("price", "has a price", "CPU for one write"),
        ("finale", "Only Raft lost writes.", "The others passed the turn on"),
    ];
    let place = || browser.value("JSON.stringify(next.getBoundingClientRect())");
    let (mut places, mut liar, mut pictures) = (Vec::new(), String::new(), Vec::new());
    for (number, (name, headline, shown)) in (1..).zip(steps) {
        if name == "expel" {
            browser.until_text(".ballot", "Two more pass it.");
            browser.click("[data-approve]");
            browser.until_text(".ballot", "One more passes it.");
            browser.until_text(".controls", "The next organization approves");
            browser.inspect("story-11-vote");
            browser.press(PAGE_DOWN);
        }
        if let "price" | "finale" = name {
            browser.until_text(".contender .pending", "…");
            assert_eq!(count(&browser, ".contender"), 3, "all are shown before they are measured");
            browser.inspect(&format!("story-{number}-running"));
        }
        browser.until_text("h1", headline);
        browser.until_text(".stage", shown);
        assert_eq!(browser.text(".counter"), format!("Step {number} of 19"));
        assert!(!browser.text("main").contains("Corruption"), "RocksDB's words are folded away");
        browser.prefer(&[
            STILL,
            ("prefers-color-scheme", if name == "lie" { "dark" } else { "light" }),
        ]);
        browser.inspect(&format!("story-{number:02}-{name}"));
        places.push(place());
        let parts: &[&str] = match name {
            "start" => &[".replay .head", ".names", ".ticks"],
            "kill" => &[".names", ".ticks", ".side"],
            "lie" | "expel" => &[".proof .messages"],
            _ => &[],
        };
        pictures.extend(parts.iter().map(|part| (number, *part, browser.text(part))));
        if name == "lie" {
            liar = browser.text(".signature .hand");
            let hashes =
                "new Set([...document.querySelectorAll('.differs code')].map(it => it.title)).size";
            assert_eq!((browser.value(hashes), count(&browser, ".node.liar")), (2.into(), 1));
        }
        if name == "handover" {
            browser.click("#tabs [href='#applications']");
            browser.until_text(".samples", "accept");
            let theft = r#"{"offer": {"shipment": "SH000007", "to": "Nordsee Customs"}}"#;
            applications::send(&browser, theft, "Meridian Freight holds SH000007");
            browser.inspect("applications");
            browser.run("location.hash = '#ledger/key/custody/SH000007'");
            browser.until_text("h1", "has three versions");
            browser.click(".get");
            browser.until_text(".result", "The request was carried out.");
            browser.inspect("ledger-custody");
            browser.click("#tabs [href='#story']");
        }
        if name == "tamper" {
            browser.click("#details");
            browser.until_text("dialog", "blocks checked, all sound");
            browser.press(ESCAPE);
            browser.press(PAGE_UP);
            browser.until_text("h1", "needed no backup");
            browser.press(RIGHT);
            browser.until_text("h1", headline);
        }
        until_true(&browser, "next.ariaDisabled === 'false'");
        browser.press(PAGE_DOWN);
    }
    places.dedup();
    assert_eq!(places.len(), 1, "the button Next moves");
    browser.until_text(".log", "Your turn");
    browser.click("[data-act=cut-4]");
    browser.until_text(".news li", "Baltic Port Authority: its network");
    browser.until_text("h1", "3 of 4 vote");
    browser.click("[data-act=repair-4]");
    browser.until_text("h1", "The ledger is writing: 4 of 4 vote");

    // Each step keeps its own picture, although another primary leads and the liar has left.
    let primary = primary(&browser);
    browser.click(&format!("[data-act=kill-{primary}]"));
    browser.until_text(".news li", "was killed");
    browser.until_text("h1", "The ledger is writing: 3 of 4 vote");
    browser.reload();
    browser.until_text(".counter", "Step 19 of");
    for (number, part, text) in pictures.iter().rev() {
        while !browser.text(".counter").starts_with(&format!("Step {number} of")) {
            browser.click("#back");
        }
        assert!(!text.is_empty(), "{part} of step {number}");
        browser.until_text(part, text);
    }
    browser.click("#tabs [href='#members']");
    browser.until_text(".closed", "Baltic Port Authority");
    browser.until_text("h1", "Four organizations share this ledger");
    let listed = browser.text(".organizations");
    assert!(!listed.contains(&liar) && !listed.contains("may not write"), "{liar}: {listed}");
    browser.inspect("members-after-story");
}

#[test]
fn an_audience_breaks_the_cluster_of_a_demonstration_and_repairs_it() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let page = Page::of(&["demo", "--view", "--fast"], None);
    browser.prefer(&[STILL]);
    browser.open(&page.url());
    browser.click("#skip");
    browser.until_text(".counter", "Step 19 of 19");
    let press = |button: &str, result: &str| {
        browser.click(&format!("[data-act={button}]"));
        browser.until_text(".news li", result);
    };
    press("flip-2", "Nordsee Customs: the check of its ledger named the damaged block");
    browser.until_text("h1", "4 of 4 vote");
    press("kill-2", "Nordsee Customs: its replica was killed");
    browser.until_text(".verdict p", "Nordsee Customs has not replied");
    press("cut-1", "Meridian Freight: its network");
    browser.until_text("h1", "Stopped to stay safe");
    browser.until_text(".labels", "Cut off");
    browser.inspect("story-19-stopped");
    press("repair-1", "Meridian Freight: its replica runs");
    browser.until_text("h1", "The ledger is writing: 3 of 4");

    browser.click("#tabs [href='#cluster']");
    write(&browser, "shipment/7", "delivered");
    browser.until_text(".side", "Get your receipt");
    browser.until_text(".chain", "with your write");
    browser.click("[aria-label='Step back']");
    browser.inspect("cluster");

    browser.click("#tabs [href='#story']");
    press("repair-2", "Nordsee Customs: its replica runs");
    browser.until_text("h1", "4 of 4 vote");
    press("lie-3", "Atlas Marine Insurance: its replica now");
    browser.until_text(".labels", "Evidence to explain");
    browser.until_text(".proof", "CHECKPOINT");
    browser.inspect("story-19-lie");
    browser.click("#tabs [href='#cluster']");
    browser.until_text(".verdict p", "Atlas Marine Insurance has evidence to explain.");

    // Two checkpoints prove no guilt, but two proposals do.
    browser.click("#tabs [href='#story']");
    press("repair-3", "Atlas Marine Insurance: its replica runs");
    browser.until_text("h1", "4 of 4 vote");
    press(&format!("lie-{}", primary(&browser)), "its replica now proposes");
    browser.until_text(".labels", "Proven liar");
    browser.click("#tabs [href='#cluster']");
    browser.until_text(".verdict p", "is proven to have lied.");
    browser.until_text("h1 .alarm", " lied.");
    browser.inspect("liar");
    browser.click("#proofs");
    browser.click("dialog .verify");
    browser.until_text("dialog", "Checked again");
    browser.inspect("proof");
}

#[test]
fn the_page_goes_on_while_a_flipped_ledger_is_checked() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    // This node's program checks a ledger only once the file `hold` is gone.
    let directory = tempfile::tempdir().expect("a directory");
    let [node, hold] = ["conclave-node", "hold"].map(|it| directory.path().join(it));
    let script = format!(
        "#!/bin/sh\nwhile [ \"$1\" = ledger ] && [ -e {hold:?} ]; do sleep 0.1; done\nexec {:?} \"$@\"\n",
        binaries::conclave_node()
    );
    std::fs::write(&node, script).and(std::fs::write(&hold, "")).expect("our own directory");
    std::fs::set_permissions(&node, std::fs::Permissions::from_mode(0o755)).expect("our own file");
    let mut demo = Command::new(binaries::conclave().with_file_name("conclave-demo"));
    let page = Page::run(demo.args(["--view", "--fast", "--node"]).arg(&node));
    // If the test fails, the directory has to go before the page, whose process waits for the check.
    let _directory = directory;
    browser.open(&page.url());
    browser.click("#skip");
    browser.click("[data-act=flip-2]");
    browser.until_text(".log .head", "Working…");
    browser.until_text(".verdict p", "Nordsee Customs has not replied");
    std::fs::remove_file(&hold).expect("our own file");
    browser.until_text(".news li", "the check of its ledger named the damaged block");
    browser.until_text("h1", "4 of 4 vote");
}

/// The number of the primary, as the ring of the last step shows it.
fn primary(browser: &Browser) -> String {
    let button = "document.querySelector('li:has(> [data-look=primary]) [data-act]')?.dataset.act";
    wait::until("a primary", || {
        let act = browser.value(button);
        act.as_str()
            .and_then(|it| it.strip_prefix("kill-"))
            .map(str::to_owned)
            .ok_or(act.to_string())
    })
}
