//! `verify.html` in a browser, opened from a file.

use crate::sealed::sh;
use conclave_client::text::to_base64;
use conclave_tests::browser::Browser;
use conclave_tests::{binaries, command, skipped};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Map, Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// `give` drops a file on its place, and `headline` waits for the verdict.
const HELPERS: &str = r#"void Object.assign(window, {
    give(kind, name, bytes) {
        const dataTransfer = new DataTransfer();
        dataTransfer.items.add(new File([bytes], name));
        document.querySelector(`[data-file=${kind}]`).dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true }));
    },
    async headline() {
        while (document.forms[0].ariaBusy !== "false") await new Promise(later => setTimeout(later, 2));
        return document.querySelector("h1").textContent;
    },
})"#;

struct Page(Browser);

impl Page {
    fn open() -> Option<Self> {
        let Ok(file) = binaries::conclave().with_file_name("../verify.html").canonicalize() else {
            skipped("verify.html", "`make verify-page` has not built it");
            return None;
        };
        let browser = Browser::start(1240, 860)?;
        browser.open(&format!("file://{}", file.display()));
        browser.run(HELPERS);
        Some(Self(browser))
    }

    /// Drops a file, and returns the headline.
    fn give(&self, kind: &str, file: &Path) -> String {
        let (name, bytes) = (
            json!(file.file_name().and_then(|it| it.to_str())),
            to_base64(&fs::read(file).expect("our own file")),
        );
        self.after(&format!(
            "give('{kind}', {name}, Uint8Array.from(atob('{bytes}'), it => it.charCodeAt(0)))"
        ))
    }

    fn set(&self, field: &str, value: &str) -> String {
        self.after(&format!("document.forms[0].{field}.value = {}, document.forms[0].dispatchEvent(new Event('input'))", json!(value)))
    }

    fn after(&self, expression: &str) -> String {
        self.0.value(&format!("({expression}, headline())")).as_str().expect("a text").to_owned()
    }

    /// Requires the verdict of the command, and returns whether the file is proven.
    fn agrees(&self, kind: &str, file: &Path, genesis: &Path, options: &[String]) -> bool {
        let words = [
            kind,
            "verify",
            &file.to_string_lossy(),
            "--genesis",
            &genesis.to_string_lossy(),
            "-w",
            "json",
        ]
        .map(str::to_owned);
        let (outcome, headline) = (
            command::run(&binaries::conclave(), words.iter().chain(options)),
            self.give("receipt", file),
        );
        let expected = match (outcome.code, outcome.json()["verdict"].as_str()) {
            (0, Some(verdict)) => verdict.to_lowercase().replace('.', ","),
            (0, None) => "it is proven that the lock was held,".to_owned(),
            _ => "Nothing is proven,".to_owned(),
        };
        assert!(
            headline.contains(&expected),
            "{} {options:?}: {headline}\n{}",
            file.display(),
            outcome.stdout
        );
        outcome.code == 0
    }

    /// Keeps pictures for a desktop and a phone, on neither of which the page may scroll sideways.
    fn look(&self, name: &str) {
        for (width, suffix) in [(390, "-phone"), (1240, "")] {
            self.0.resize(width, 860);
            self.0.screenshot(&format!("verify-{name}{suffix}"));
            assert_eq!(self.0.value("document.documentElement.scrollWidth"), width, "{name}");
        }
        assert_eq!(self.0.complaints(), [""; 0]);
    }
}

fn vectors(folder: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors").join(folder)
}

/// Changes a digit or any byte, removes some bytes, cuts the end off, or adds a blank.
fn altered(mut bytes: Vec<u8>, random: &mut StdRng) -> Vec<u8> {
    let at = random.random_range(0..bytes.len());
    match random.random_range(0..8) {
        0 => bytes[at] = random.random(),
        1 => drop(bytes.drain(at.saturating_sub(2)..at)),
        2 => bytes.truncate(at),
        3 => bytes.insert(at, b' '),
        _ => bytes[at..]
            .iter_mut()
            .filter(|it| it.is_ascii_digit())
            .take(1)
            .for_each(|digit| *digit ^= 1),
    }
    bytes
}

#[test]
fn the_page_agrees_with_the_command_on_each_vector() {
    let Some(page) = Page::open() else { return };
    let [refused, _] = compare_vectors(&page, 2);
    assert!(refused >= 40, "{refused}");
}

#[test]
fn the_page_agrees_with_the_command_on_a_thousand_altered_files() {
    let Some(page) = Page::open() else { return };
    let [refused, proven] = compare_vectors(&page, 40);
    assert!(refused >= 1000 && proven > 0, "{refused} and {proven}");
}

/// Also compares altered copies of each valid vector, and counts the refused and the proven ones.
fn compare_vectors(page: &Page, copies: usize) -> [usize; 2] {
    let (scratch, mut random, mut verdicts) =
        (tempfile::NamedTempFile::new().expect("a file"), StdRng::seed_from_u64(1), [0; 2]);
    for folder in
        ["valid", "invalid", "disclosures", "disclosures/inputs", "disclosures/undone", "tokens"]
    {
        let genesis = Some(vectors(folder).join("genesis.toml"))
            .filter(|it| it.exists())
            .unwrap_or(vectors("genesis.toml"));
        let (kind, options) = if folder == "tokens" {
            ("token", vec!["--lock=crane".to_owned()])
        } else {
            ("receipt", Vec::new())
        };
        page.give("genesis", &genesis);
        page.set("lock", if options.is_empty() { "" } else { "crane" });
        let mut files = Vec::from_iter(
            fs::read_dir(vectors(folder)).expect("a folder").map(|it| it.expect("a file").path()),
        );
        files.sort();
        for file in
            files.iter().filter(|it| it.is_file() && page.agrees(kind, it, &genesis, &options))
        {
            for _ in 0..copies {
                fs::write(&scratch, altered(fs::read(file).expect("a vector"), &mut random))
                    .expect("our own file");
                verdicts[usize::from(page.agrees(kind, scratch.path(), &genesis, &options))] += 1;
            }
        }
    }
    verdicts
}

#[test]
fn an_auditor_adds_up_an_extract_and_saves_the_sheet_of_the_command() {
    let Some(page) = Page::open() else { return };
    let (folder, scratch) = (vectors("extracts"), tempfile::NamedTempFile::new().expect("a file"));
    let read = |name: &str| fs::read(folder.join(name)).expect("a vector");
    page.give("genesis", &folder.join("genesis.toml"));
    page.0.run("void (URL.createObjectURL = file => (window.saved = file, ''), HTMLAnchorElement.prototype.click = () => {})");
    let expected: Map<String, Value> =
        serde_json::from_slice(&read("expected.json")).expect("an object");
    let mut random = StdRng::seed_from_u64(1);
    for (name, facts) in &expected {
        let headline = page.give("receipt", &folder.join(name));
        let verdict = facts["verdict"].as_str().expect("a text");
        assert!(headline.contains(&verdict[1..]), "{headline}");
        page.after("document.querySelector('#save').click()");
        let sheet = String::from_utf8(read(&name.replace(".extract", ".csv"))).expect("a sheet");
        assert_eq!(page.0.value("saved.text()").as_str(), sheet.strip_prefix('\u{feff}'), "{name}");
        for _ in 0..4 {
            fs::write(&scratch, altered(read(name), &mut random)).expect("our own file");
            page.agrees("receipt", scratch.path(), &folder.join("genesis.toml"), &[]);
        }
    }
    page.give("receipt", &folder.join("bid.extract"));
    page.set("sum", "amount");
    page.0.until_text("#record", "adds up to 2400. Rows counted: 3.");
    page.0.until_text("#record", "Disclosed and proven: 2. Still sealed: 2.");
    page.0.until_text("#record", "do not have one number there: 8.");
    // One of the invoices has changed three more times.
    page.give("receipt", &folder.join("march.extract"));
    page.0.until_text("#record", "adds up to 2400. Rows counted: 3.");
    page.0.until_text("#record", "Later changes and deletes are not counted: 3.");
    page.give("receipt", &folder.join("year.extract"));
    page.look("extract");
    assert!(page.give("pin", &folder.join("late.json")).contains("the members have changed"));
}

#[test]
fn the_page_agrees_with_the_command_on_demands() {
    let Some(page) = Page::open() else { return };
    let tokens: Map<String, Value> =
        serde_json::from_slice(&fs::read(vectors("tokens/expected.json")).expect("a file"))
            .expect("an object");
    // In place of --strict, the page says that the holder is not proven.
    let tokens = tokens.keys().map(|line| ("token", "tokens", line.replace(" --strict", "")));
    let receipts = [
        "version-2.json --signers quorum",
        "value.json --signers quorum",
        "value.json --signed-by acme",
        "value.json --signed-by globex",
        "version-1.json --pin valid/value.json",
    ];
    for (kind, folder, line) in
        tokens.chain(receipts.map(|it| ("receipt", "", format!("valid/{it}"))))
    {
        let (words, folder) = (Vec::from_iter(line.split(' ')), vectors(folder));
        page.after("document.querySelector('#again').click()");
        page.give("genesis", &folder.join("genesis.toml"));
        let option = |pair: &[&str]| {
            if pair[0] == "--pin" {
                page.give("pin", &folder.join(pair[1]));
                return format!("--pin={}", folder.join(pair[1]).display());
            }
            page.set(&pair[0][2..].replace('-', "_"), pair[1]);
            pair.join("=")
        };
        page.agrees(
            kind,
            &folder.join(words[0]),
            &folder.join("genesis.toml"),
            &Vec::from_iter(words[1..].chunks(2).map(option)),
        );
    }
    assert!(page.set("max_age_s", "300").contains("does not meet your demands"));
}

/// Makes each kind of proof about the document `deed`, whose SHA-256 is `$hash`.
const PROOFS: &str = r#"yes deed | head -c 300000 >deed || true; echo other >other; hash=$(sha256sum <deed | cut -c-64)
    call='{"register":[{"number":7,"buyer":"globex","amount":1,"due_ms":4102444800000,"document":"'$hash'"}]}'
    owner 0 sealed create deals/; owner 0 sealed key --out net/client0 --public ''
    client 0 put d $hash --receipt write; client 0 get d --receipt read; client 0 get d --proof value; client 0 get e --proof absent || true
    client 0 receipt endorse write --out endorsed
    printf 'value("d") = "1"\n\nput e %s\n' $hash | client 0 txn --receipt otherwise || true
    printf '\nput e %s\nget e\ndel e\n' $hash | client 0 txn --receipt undone
    client 0 call invoices "$call" --receipt call; ! client 0 call invoices "$call" --receipt refused
    client 0 put deals/1 --receipt sealed <deed; client 0 receipt get deals/1 --disclose --out disclosed-write
    client 0 get deals/1 --proof disclosed-value --disclose >/dev/null
    wrap() { client 0 sealed wrap deals/ --about 1 "\"$1\""; }
    client 0 put offer "{\"deed\":$(wrap $hash),\"memo\":$(wrap none)}"; ! client 0 get offer --proof twins --disclose
    for field in deed memo; do client 0 get offer --proof disclosed-$field --disclose --field $field; done"#;

#[test]
fn the_command_and_the_page_answer_each_question_about_each_kind_of_proof() {
    let cluster = crate::scripts::with_module("invoices", r#"{"banks":[]}"#);
    sh(&cluster, PROOFS).succeeds();
    let page = Page::open();
    for (file, verdict, mention, has_quorum) in [
        ("write", "carried out", Some(r#"SHA-256 is the value written to "d""#), false),
        ("endorsed", "carried out", Some(r#"SHA-256 is the value written to "d""#), true),
        ("read", "carried out", Some(r#"SHA-256 is the value read from "d""#), false),
        ("otherwise", "did not hold", None, false),
        ("undone", "carried out", None, false),
        ("call", "carried out", Some(r#"the field "register.0.document" of the request"#), false),
        ("refused", "was refused", None, false),
        ("value", "the value shown", Some("SHA-256 is the value."), true),
        ("absent", "did not exist", None, true),
        ("sealed", "carried out", None, false),
        ("disclosed-write", "carried out", Some("content is the disclosed value"), false),
        ("disclosed-value", "the value shown", Some("content is the disclosed value"), true),
        ("disclosed-deed", "the value shown", Some("SHA-256 is the disclosed value"), true),
        ("disclosed-memo", "the value shown", None, true),
    ] {
        let verify = |more: &str| {
            sh(
                &cluster,
                &format!("conclave receipt verify {file} --genesis net/genesis.toml {more}"),
            )
        };
        let said = verify("").succeeds().stdout;
        assert!(
            said.contains(verdict) && (said.len() < 20_000 || file == "sealed"),
            "{file}: {said:.2000}"
        );
        let field = file.strip_prefix("disclosed-").filter(|it| ["deed", "memo"].contains(it));
        assert!(
            field.is_none_or(|it| said.contains(&format!("sealed in the field  \"{it}\""))),
            "{said}"
        );
        let confirmed = verify("--document deed").exits(i32::from(mention.is_none()));
        assert!(
            confirmed.stdout.contains(mention.unwrap_or_default()),
            "{file}: {}",
            confirmed.stdout
        );
        verify("--document other").exits(1).says(&["proves nothing about other"]);
        let questions = [
            ("signers", "quorum", "--signers quorum", has_quorum),
            ("signed_by", "nobody", "--signed-by nobody", false),
            ("max_age_s", "3600", "--max-age 1h", true),
        ];
        for (_, _, option, holds) in questions {
            assert_eq!(verify(option).code == 0, holds, "{file} {option}");
        }
        verify("--pin value").succeeds();

        let Some(page) = &page else { continue };
        let give = |kind, name| page.give(kind, &cluster.scratch(name));
        page.after("document.querySelector('#again').click()");
        give("genesis", "net/genesis.toml");
        give("receipt", file);
        assert!(give("pin", "value").contains(verdict), "{file}");
        field.inspect(|it| page.0.until_text("#record", &format!("in the field \"{it}\" of")));
        assert!(give("document", "other").contains("nothing about your document"), "{file}");
        assert_eq!(give("document", "deed").contains("nothing about"), mention.is_none(), "{file}");
        page.0.until_text("#record", mention.unwrap_or("not confirmed"));
        for (field, value, _, holds) in questions.into_iter().chain([("lock", "d", "", false)]) {
            assert_eq!(page.set(field, value).contains(verdict), holds, "{file} {field}");
            page.set(field, "");
        }
    }
}

#[test]
fn an_auditor_checks_a_document_a_refusal_and_wrong_files() {
    let Some(page) = Page::open() else { return };
    let cluster = crate::scripts::with_module("invoices", r#"{"banks":[]}"#);
    let script = r#"echo invoice >invoice-7.pdf; echo forgery >'<img src=x>.pdf'
        call='{"register":[{"number":7,"buyer":"globex","amount":1250000,"due_ms":4102444800000,"document":"'$(sha256sum <invoice-7.pdf | cut -c-64)'"}]}'
        client 0 call invoices "$call" --receipt invoice-7.json; ! client 0 call invoices "$call" --receipt refused.json
        client 0 put '<img src=x>' '{"<b>":"\n\u202eproven","n":12345678901234567890,"n":1}' --receipt odd.json
        printf 'value("k") = "1"\n\nput k 2\n' | client 0 txn --receipt failed.json || true; head -c 900 odd.json >cut.json"#;
    sh(&cluster, script).succeeds();
    let (browser, give) = (&page.0, |kind, name| page.give(kind, &cluster.scratch(name)));
    page.look("empty");
    give("genesis", "net/genesis.toml");
    give("receipt", "invoice-7.json");
    assert!(give("document", "<img src=x>.pdf").contains("nothing about your document"));
    assert!(
        page.after("give('document', 'empty.pdf', '')").contains("nothing about your document")
    );
    assert!(give("document", "invoice-7.pdf").starts_with("If a member you trust"));
    browser
        .until_text("#record", r#"Its SHA-256 is the field "register.0.document" of the request"#);
    page.look("proven");

    // Tab leads past the record's three controls, and the two of each file.
    let fingerprint = browser.value("document.querySelector('#fingerprint').textContent");
    let fingerprint = fingerprint.as_str().expect("a text");
    assert!(!browser.text("main").contains(fingerprint), "the auditor could copy it");
    browser.press(&("\u{e004}".repeat(10) + &fingerprint.to_uppercase()));
    browser.until_text("h1", "whose fingerprint you have compared");
    let refused = give("receipt", "refused.json");
    assert!(
        refused.contains("was refused") && refused.contains("nothing about your document"),
        "{refused}"
    );
    page.look("refusal");
    assert!(give("receipt", "failed.json").contains("did not hold"));
    give("receipt", "odd.json");
    browser.until_text(".fields", "<b>\n\"\\n\\u{202e}proven\"\nn\n12345678901234567890\nn\n1");
    assert_eq!(browser.value("document.images.length"), 0);

    let mistakes: [(&dyn Fn() -> String, &str); 6] = [
        (&|| give("receipt", "cut.json"), "cut off"),
        (&|| give("receipt", "m.wasm"), "not a receipt"),
        (&|| page.after("give('receipt', 'film', new Uint8Array(70 << 20))"), "64 MiB"),
        (&|| page.give("receipt", &vectors("valid/version-2.json")), "different ledgers"),
        (&|| give("genesis", "odd.json"), "genesis file cannot be used"),
        (&|| page.set("fingerprint", &"0".repeat(32)), "another fingerprint"),
    ];
    for (mistake, reason) in mistakes {
        give("genesis", "net/genesis.toml");
        assert!(give("receipt", "invoice-7.json").contains("carried out"));
        let headline = mistake();
        assert!(headline.contains("Nothing is proven") && headline.contains(reason), "{headline}");
        assert!(
            !browser
                .value("document.querySelector('main').textContent")
                .to_string()
                .contains("1250000")
        );
    }
    page.look("not-proven");
}
