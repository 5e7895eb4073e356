//! The files of `conclave bench --scenario`.
#![allow(clippy::unwrap_used, reason = "a test that cannot set its stage fails")]

use conclave_config::scenario::{Fault, Scenario};
use conclave_protocol::protocols::Protocol;
use std::path::Path;
use std::time::Duration;

const FILE: &str = r#"seconds = 20
sites = [
    { name = "Zürich", mbit_per_second = 100 },
    { name = "Lima", round_trip_ms = { "Zürich" = 210.5 } },
]
members = [
    { name = "a", site = "Zürich" }, { name = "b", site = "Zürich" },
    { name = "c", site = "Lima" }, { name = "d", site = "Lima" },
]
clients = [{ member = "a", rate = 10 }, { member = "c", site = "Zürich", keys = 2, loops = 4 }]
application = { name = "shop", module = "shop.wasm", setup = '{}' }
load = [
    { puts = 3 },
    { calls = 1, by = "a", steps = [{ by = "c", json = '{"n":{n}}', wrap = ["n"], about = "x", sealed_for = ["d"] }] },
]
events = [
    { second = 2, crashes = "d" },
    { second = 4, returns = "d" },
    { second = 6, lies = "leader" },
]
"#;

fn load(bytes: &[u8]) -> Result<Scenario, String> {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("s.toml");
    std::fs::write(&file, bytes).unwrap();
    std::fs::write(file.with_file_name("shop.wasm"), "").unwrap();
    let loaded =
        Scenario::load(&file, &[Protocol::Pbft, Protocol::Raft], Some(&["silent".to_owned()]));
    loaded
        .map_err(|error| error.to_string().replace(&format!("{}/", directory.path().display()), ""))
}

#[test]
fn a_file_as_notepad_or_a_mac_saves_it_gives_the_same_scenario() {
    let clean = load(FILE.as_bytes()).unwrap();
    let far = Duration::from_micros(210_500);
    assert_eq!(
        [&clean.sites[0].round_trips[..], &clean.sites[1].round_trips],
        [[Duration::ZERO, far], [far, Duration::ZERO]]
    );
    assert_eq!((clean.clients[1].member, clean.clients[1].site), (2, 0));
    assert_eq!(
        (clean.events[2].member, &clean.events[2].fault),
        (None, &Fault::Lies("alone".into()))
    );
    let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
    let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    for bytes in [windows.as_bytes(), &utf16, FILE.replace('ü', "u\u{308}").as_bytes()] {
        let scenario = Scenario { path: clean.path.clone(), ..load(bytes).unwrap() };
        assert_eq!(format!("{scenario:?}"), format!("{clean:?}"));
    }
}

#[test]
fn each_mistake_gets_one_sentence_with_its_line() {
    let lie = r#"lies = "leader" },"#;
    for (old, new, line, words) in [
        ("seconds = 20", "second = 20", 1, "did you mean `seconds`?"),
        ("seconds = 20", "seconds = \"20s\"", 1, "a whole number from 1 to 300"),
        ("seconds = 20", "seconds = 20s", 1, "a number has no unit"),
        ("210.5", "210,5", 4, "a fraction with a point"),
        ("{ \"Zürich\" = 210.5 }", "{ Zürich = 210.5 }", 4, "accents in quotes"),
        ("shop.wasm", "..\\modules\\shop.wasm", 11, "in single quotes"),
        ("member = \"a\"", "member = \"a\u{a0}\"", 10, "a special space"),
        ("\"Lima\", round", "\"Zürich\", round", 4, "is already taken"),
        (", round_trip_ms = { \"Zürich\" = 210.5 }", "", 4, "between Zürich and Lima is missing"),
        ("100 }", "100, round_trip_ms = { Lima = 200 } }", 4, "two round trips"),
        ("{ \"Zürich\" = 210.5 }", "{ Zurich = 210.5 }", 4, "did you mean `Zürich`?"),
        ("{ \"Zürich\" = 210.5 }", "210", 4, "expected a table"),
        ("\"d\", site = \"Lima\"", "\"d\", site = \"Limma\"", 8, "did you mean \"Lima\"?"),
        (" { name = \"d\", site = \"Lima\" },", "", 6, "`members` has 3; expected 4 to"),
        ("name = \"d\"", "name = \"leader\"", 8, "cannot be named"),
        (", rate = 10", "", 10, "either a `rate`"),
        ("keys = 2, loops = 4", "keys = 128, loops = 128", 10, "may have 128 keys"),
        ("shop.wasm", "shops.wasm", 11, "cannot read shops.wasm"),
        ("puts = 3", "puts = 3, reads = 1", 13, "exactly one of"),
        ("puts = 3", "puts = 3, by = \"b\"", 13, "b has no clients"),
        ("puts = 3", "puts = 3, by = \"a\"", 12, "no entry for the clients of c"),
        ("{n}}'", "{n}'", 14, "is not JSON"),
        (" about = \"x\",", "", 14, "needs `by`, `wrap`, `about` and `sealed_for`"),
        ("second = 6", "second = 20", 19, "after the end"),
        ("second = 6", "second = 3", 19, "in the order of their seconds"),
        ("returns = \"d\"", "returns = \"c\"", 18, "cannot return"),
        ("returns = \"d\"", "cut_off = \"d\"", 18, "has crashed"),
        (lie, r#"lies = "d", how = "silence" },"#, 19, "did you mean \"silent\"?"),
        (lie, r#"lies = "a" }, { second = 7, returns = "a" },"#, 19, "has forked"),
        (
            lie,
            r#"lies = "a", how = "silent" }, { second = 7, lies = "leader" },"#,
            19,
            "one kind of lie",
        ),
    ] {
        assert_eq!(FILE.matches(old).count(), 1, "{old}");
        let error = load(FILE.replace(old, new).as_bytes()).unwrap_err();
        assert!(error.starts_with(&format!("s.toml:{line}: ")), "{new}: {error}");
        assert!(error.contains(words) && !error.contains('\n'), "{new}: {error}");
    }
}

#[test]
fn every_example_is_a_scenario_for_every_protocol() {
    let examples =
        std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/scenarios"))
            .unwrap();
    let loaded =
        examples.map(|it| Scenario::load(&it.unwrap().path(), Protocol::ALL, Some(&[])).unwrap());
    assert_eq!(loaded.count(), 3);
}
