//! The screens of the console in a browser. `make screenshots` keeps a picture of each state that is inspected here.

mod applications;
mod calls;
mod demonstration;
mod ledger;
mod members;

use conclave_protocol::protocols::Protocol;
use conclave_tests::browser::Browser;
use conclave_tests::cluster::{Cluster, Setup};
use conclave_tests::{crowd, skipped, wait};
use std::net::UdpSocket;
use std::process::Command;

use crate::view::open;

const TAB: char = '\u{e004}';
const ENTER: char = '\u{e006}';
const ESCAPE: &str = "\u{e00c}";
const RIGHT: &str = "\u{e014}";

/// With this preference a replay waits at its end, so that a test sees all of it.
const STILL: (&str, &str) = ("prefers-reduced-motion", "reduce");

/// Shows the buttons that only the demonstration has.
const AS_DEMO: &str = "document.body.classList.add('in-demo')";

#[test]
fn the_modules_pass_the_checks_of_typescript() {
    for page in [crowd::PAGE, "../verifier/rust/page"] {
        let checked =
            match Command::new("tsc").arg("-p").arg(format!("{page}/jsconfig.json")).output() {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    return skipped(
                        "the pages' JavaScript",
                        "there is no tsc (Debian: node-typescript)",
                    );
                }
                checked => checked.expect("it runs"),
            };
        assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stdout));
    }
}

#[test]
fn a_write_is_replayed_with_play_step_and_scrub_and_stays_text() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let mut cluster = Cluster::start();
    cluster.wait_ready();
    cluster.conclave(0, &["put", "before/<b>", "the console"]).succeeds();
    // The replicas forget the messages of that block.
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    cluster.nodes.iter_mut().for_each(|node| node.start());
    cluster.wait_ready();
    let page = open(&cluster);
    browser.prefer(&[STILL]);
    browser.open(&page.url());
    browser.until_text("h1", "The ledger is writing: 4 of 4 vote, and 3 are needed.");
    browser.until_text(".replay", "The last block");
    browser.until_text(".last-block", "before/<b>");
    browser.until_text(".last-block", "Signed by 3 of 4");
    browser.until_text(".replay .mark", "Proven");
    assert!(!browser.text(".verdict").contains("Write something"));
    browser.inspect("idle");

    let value = format!("<img src=x onerror=alert(1)>\u{202e}{}", "W".repeat(100));
    write(&browser, "<b>key</b>", &value);
    browser.until_text(".replay .head", "<b>key</b> = “<img src=x");
    assert!(cluster.conclave(0, &["get", "<b>key</b>"]).succeeds().stdout.contains(&value));
    assert_eq!(count(&browser, "img"), 0);
    browser.until_text(".side", "That decides the block.");
    browser.until_text(".side", "Get your receipt");
    browser.until_text(".chain", "with your write");
    browser.until_text(".chain .mark", "Proven");
    browser.until_text(".side", "Not needed");
    assert_eq!(count(&browser, ".vote code"), 3, "the signatures of the certificate");
    assert_eq!(browser.text(".run"), "Play", "nothing moves unasked");
    browser.inspect("hostile");

    for caption in ["Three signatures", "tell each other", "proposes it", "You sign"] {
        browser.click("[aria-label='Step back']");
        browser.until_text(".caption", caption);
    }
    browser.until_text(".side", "0 of 4 have signed");
    assert!(count(&browser, ".arrow.future") >= 10 && count(&browser, ".arrow.past") == 0);
    browser.run("document.querySelector('.scrub input').focus()");
    browser.press(&RIGHT.repeat(2));
    browser.until_text(".caption", "proposes it");
    browser.click(".run");
    browser.until_text(".side", "Get your receipt");
    assert_eq!(count(&browser, ".arrow.future"), 0);

    write(&browser, &"k".repeat(40), &"v".repeat(40));
    browser.until_text(".replay .head", "kkk");
    browser.click("#theme");
    assert_eq!(
        browser.value("getComputedStyle(document.documentElement).backgroundColor"),
        "rgb(14, 17, 23)"
    );
    browser.inspect("dark");
}

#[test]
fn the_replay_moves_on_to_newer_blocks() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    cluster.wait_ready();
    let page = open(&cluster);
    browser.prefer(&[STILL]);
    browser.open(&page.url());
    browser.until_text("h1", "4 of 4 vote");
    for key in ["first", "second"] {
        let height =
            &cluster.conclave(0, &["put", key, "v", "-w", "json"]).succeeds().json()["height"];
        browser.until_text(".replay .head", &format!("slow motion\nblock {height}\n"));
        // The axis, the drawing's label and the slider each give the time that this block took.
        let times = "[document.querySelector('.ticks > :last-child').textContent, document.querySelector('.replay svg[role=img]').ariaLabel,
            document.querySelector('.scrub input').ariaValueText].map(it => it.match(/[\\d.,]+ ms/)[0])";
        let times = browser.value(times);
        assert!(times[0] == times[1] && times[1] == times[2], "{times}");
    }
}

#[test]
fn the_verdict_follows_a_cluster_until_it_is_down() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let mut cluster = Cluster::start();
    cluster.wait_ready();
    let page = open(&cluster);
    browser.prefer(&[STILL]);
    browser.open(&page.url());
    browser.until_text("h1", "4 of 4 vote");
    let primary = cluster.primary();
    cluster.nodes[primary].kill();
    browser.until_text("h1", "The primary does not reply: 3 of 4 vote");
    browser.until_text("#state", "No primary");
    browser.until_text(".verdict p", "the next write may wait until the others have replaced it");
    browser.inspect("no-primary");
    cluster.conclave(0, &["--timeout", "60s", "put", "k", "v"]).succeeds();
    browser.until_text("h1", "The ledger is writing: 3 of 4 vote");
    browser.until_text(".verdict p", "has not replied for");
    browser.until_text(".verdict p", "one more failure would pause all writes");
    assert_eq!(count(&browser, ".link.broken"), 3);
    browser.click(".switch button:last-child");
    browser.until_text(".side", "3 of 4 have voted");
    browser.until_text(".names", "new primary");
    browser.inspect("change-of-primary");
    cluster.nodes[primary].start();
    cluster.wait_ready();
    let second = cluster.primary();
    cluster.nodes[second].kill();
    cluster.conclave(0, &["--timeout", "60s", "put", "k", "v"]).succeeds();
    let view = wait::until("a view", || page.picture()["view"].as_u64().ok_or_else(String::new));
    browser.until_text(".replay .head", &format!("to view {view},"));

    cluster.nodes[(second + 2) % 4].kill();
    browser.until_text("h1", "Stopped to stay safe: 2 of 4 vote, and 3 are needed.");
    browser.inspect("stopped");
    browser.click("#advice");
    browser.until_text("dialog", "Start these replicas");
    browser.inspect("advice");
    browser.press(ESCAPE);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    browser.until_text("h1", "No replica replies");
    browser.inspect("down");
    drop(page);
    until_true(&browser, "!offline.hidden");
}

#[test]
fn a_primary_that_only_the_console_cannot_reach_is_not_called_missing() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    cluster.wait_owned();
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    let (primary, address) = (cluster.primary(), silent.local_addr().expect("it is bound"));
    let settings = cluster.client_home(0).join("client.toml");
    let text = std::fs::read_to_string(&settings).expect("a home");
    std::fs::write(settings, format!("{text}\n[addresses]\n{primary} = \"{address}\"\n"))
        .expect("our own file");
    let page = open(&cluster);
    browser.open(&page.url());
    browser.until_text(".verdict p", "it may be out of reach only from here");
    browser.until_text("#state", "Unknown: ");
}

#[test]
fn a_page_says_that_it_is_out_of_date_while_its_server_is_silent() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start();
    let page = open(&cluster);
    browser.open(&page.url());
    browser.until_text("h1", "4 of 4 vote");
    let frozen = page.freeze();
    until_true(&browser, "!offline.hidden");
    drop(frozen);
    until_true(&browser, "offline.hidden");
}

#[test]
fn a_block_keeps_the_signatures_of_a_newcomer_and_of_a_former_member() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let mut cluster = Cluster::start();
    cluster.wait_owned();
    // While replica 2 is down, each of the others has to sign.
    cluster.nodes[2].stop();
    let put = ["--timeout", "60s", "put", "k", "v", "-w", "json"];
    let old = cluster.conclave(0, &put).succeeds().json()["height"].take();
    cluster.nodes[2].start();
    cluster.wait_ready();
    let newcomer = cluster.admit(&["--replaces", "3"]);
    cluster.wait_changed(&[newcomer], &[3]);
    cluster.nodes[2].stop();
    cluster.conclave(0, &put).succeeds();
    let page = open(&cluster);
    browser.prefer(&[STILL]);
    browser.open(&page.url());
    browser.until_text("h1", "The ledger is writing: 3 of 4 vote");
    write(&browser, "shipment/7", "delivered");
    browser.until_text(".replay .head", "Your write");
    browser.until_text(".side", "3 of 4 have signed");
    assert_eq!(count(&browser, ".vote code"), 3, "the signatures of the certificate");
    assert_eq!(browser.text(".side").matches("Key ").count(), 1, "the genesis lacks one signer");
    browser.until_text(".block.own", "3 of 4 signed");
    browser.inspect("newcomer");

    // The card of the latest blocks, as if today's members were at that height.
    let mut picture = page.picture();
    picture["height"] = old;
    browser.run(&format!(
        "Promise.all(['chain', 'words'].map(it => import(`./page/${{it}}.js`))).then(([{{ chain }}, {{ named }}]) => {{
            const [card, picture] = [chain(), {picture}];
            card.element.id = 'old';
            document.body.append(card.element);
            setInterval(() => card.show({{ ...picture, replicas: named(picture.replicas) }}), 50);
        }})"
    ));
    browser.until_text("#old .blocks > :last-child", "3 of 4 signed");
}

#[test]
fn tendermint_draws_prevotes_and_precommits() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let cluster = Cluster::start_with(&Setup::tendermint());
    let page = open(&cluster);
    browser.prefer(&[STILL]);
    browser.open(&page.url());
    browser.until_text("h1", "4 of 4 vote");
    browser.until_text("#state", "Tendermint · round");
    browser.until_text(".labels", "Its turn to propose");
    // A block whose first round fails on a busy machine has no replay.
    wait::until("a write that is replayed", || {
        write(&browser, "shipment/7", "delivered");
        browser.until_text(".replay", "Your write");
        browser.until_text(".chain", "with your write");
        match browser.text(".replay .drawing") {
            drawn if drawn.contains("prevote") && drawn.contains("precommit") => Ok(()),
            drawn => Err(drawn),
        }
    });
    browser.inspect("tendermint");
}

#[test]
fn fast_pbft_draws_a_prepare_phase_only_among_more_than_five_voters() {
    for (replicas, has_prepares) in [(4, false), (6, true)] {
        let Some(browser) = Browser::start(1280, 720) else { return };
        let cluster = Cluster::start_with(&Setup { replicas, ..Setup::of(Protocol::FastPbft) });
        let page = open(&cluster);
        browser.prefer(&[STILL]);
        browser.open(&page.url());
        browser.until_text("#state", "Fast PBFT · view");
        browser.until_text("h1", &format!("{replicas} of {replicas} vote"));
        write(&browser, "shipment/7", "delivered");
        browser.until_text(".replay", "Your write");
        browser.until_text(".replay .drawing", "commit");
        let drawn = browser.text(".replay .drawing").replace("pre-prepare", "");
        assert_eq!(drawn.contains("prepare"), has_prepares, "{drawn}");
    }
}

#[test]
fn raft_draws_its_own_messages_and_proves_nothing() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let setup = Setup { replicas: 7, ..Setup::raft() };
    let mut cluster = Cluster::start_with(&setup);
    cluster.wait_ready();
    let page = open(&cluster);
    browser.prefer(&[STILL]);
    browser.open(&page.url());
    browser.until_text("h1", "7 of 7 vote, and 4 are needed.");
    browser.until_text(".legend", "a lie would go unnoticed");
    write(&browser, "shipment/7", "delivered");
    browser.until_text(".caption", "The leader alone replies");
    browser.until_text(".side", "There is no receipt.");
    browser.until_text(".chain", "with your write");
    assert_eq!(count(&browser, ".mark.proven, .mark.agreed"), 0);
    browser.inspect("raft");

    let leader = cluster.primary();
    cluster.nodes[leader].kill();
    cluster.conclave(0, &["--timeout", "60s", "put", "k", "v"]).succeeds();
    browser.until_text("h1", "6 of 7 vote");
    browser.click(".switch button:last-child");
    browser.until_text(".side", "That elects the leader.");
    browser.inspect("raft-election");
}

#[test]
fn the_relatives_of_raft_draw_their_own_leader_changes() {
    for (protocol, message) in [
        (Protocol::Paxos, "promise"),
        (Protocol::Vsr, "do-view-change"),
        (Protocol::Zab, "ack-epoch"),
    ] {
        let Some(browser) = Browser::start(1280, 720) else { return };
        let mut cluster = Cluster::start_with(&Setup::of(protocol));
        cluster.wait_ready();
        let page = open(&cluster);
        browser.prefer(&[STILL]);
        browser.open(&page.url());
        browser.until_text("h1", "3 of 3 vote, and 2 are needed.");
        let leader = cluster.primary();
        cluster.nodes[leader].kill();
        cluster.conclave(0, &["--timeout", "60s", "put", "k", "v"]).succeeds();
        browser.until_text("h1", "2 of 3 vote");
        browser.click(".switch button:last-child");
        browser.until_text(".side", "That elects the");
        browser.until_text("main", message);
        browser.inspect(protocol.name());
    }
}

#[test]
fn a_page_with_31_replicas_stays_smooth() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    browser.prefer(&[STILL]);
    browser.open(&crowd::serve(31));
    browser.until_text("h1", "30 of 31 vote, and 21 are needed.");
    browser.until_text(".side", "21 of 31 have signed");
    assert_eq!(count(&browser, ".link.broken"), 1);
    assert_eq!(
        browser.text(".followers"),
        "Observing: <i>Auditors</i>\nJoining: Baltic Port Authority"
    );
    let pictures = || -> u64 {
        browser.text("#state").rsplit(' ').next().and_then(|it| it.parse().ok()).unwrap_or(0)
    };
    let (busy, before) = (browser.busy_seconds(), pictures());
    let shown = wait::until("fifty more pictures", || match pictures() - before {
        shown if shown >= 50 => Ok(shown),
        shown => Err(shown.to_string()),
    });
    // A user notices a task of 50 ms.
    let each = (browser.busy_seconds() - busy) / shown as f64;
    assert!(each < 0.05, "a picture takes {each} s");
    browser.inspect("crowd");
}

#[test]
fn each_name_stands_at_its_replica_and_only_a_broken_link_is_drawn() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    browser.prefer(&[STILL]);
    // The distance from each replica's middle to the nearest edge of its name.
    let farthest = "Math.max(...[...document.querySelectorAll('.node .shape')].map((shape, i) => {
        const [node, name] = [shape, document.querySelector('.labels').children[i]].map(it => it.getBoundingClientRect());
        const [x, y] = [node.x + node.width / 2, node.y + node.height / 2];
        return Math.hypot(Math.max(name.left - x, x - name.right, 0), Math.max(name.top - y, y - name.bottom, 0));
    }))";
    for replicas in [3, 5, 6, 7, 16] {
        browser.open(&crowd::serve(replicas));
        browser.until_text(".labels", &format!("…{} of the Southern", replicas - 1));
        browser.until_text(".side", "have signed");
        assert_eq!(count(&browser, ".link:is(path)"), u64::from(replicas > 4), "{replicas}");
        browser.inspect(&format!("members-{replicas}"));
        assert!(browser.value(farthest).as_f64().is_some_and(|it| it < 30.0), "{replicas}");
    }
}

#[test]
fn a_spike_does_not_flatten_the_rest_of_a_chart() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    browser.open(&crowd::serve(31));
    let share = |values: &str, value: u32| {
        let script = format!(
            "import('./page/charts.js').then(it => it.valueAxis({values}, 10).share({value}))"
        );
        browser.value(&script).as_f64().expect("a number")
    };
    let spiked = "[40, null, 30000, 40, 0, 40]";
    assert!(share(spiked, 40) > 0.3 && share(spiked, 30_000) <= 1.0);
    assert!((share("[40, 60, 40]", 40) - 0.5).abs() < 1e-9, "without a spike the axis is linear");
}

/// Fills in and sends the form with the keyboard.
fn write(browser: &Browser, key: &str, value: &str) {
    browser.run(AS_DEMO);
    browser.click("#write");
    browser.press(&format!("{key}{TAB}{value}{ENTER}"));
}

fn count(browser: &Browser, selector: &str) -> u64 {
    browser
        .value(&format!("document.querySelectorAll({selector:?}).length"))
        .as_u64()
        .expect("a length")
}

/// Waits until an expression of JavaScript is true.
fn until_true(browser: &Browser, expression: &str) {
    wait::until(expression, || match browser.value(expression) {
        value if value == true => Ok(()),
        value => Err(value.to_string()),
    });
}
