//! Runs the commands of `docs/use/past.md`.

use super::{page, sections};
use crate::invoices::{drafts, start};
use crate::sealed::sh;
use conclave_tests::postgres::Postgres;
use conclave_tests::shell::{Shell, blocks, matches};
use conclave_tests::{Cluster, Setup};

/// Runs the blocks of a section, with some dates replaced, and compares their output with the page.
fn follow(cluster: &Cluster, exports: &str, heading: &str, dates: &[(&str, &str)]) {
    let page = page("use/past.md");
    let (_, section) = sections(&page).find(|(it, _)| *it == heading).expect("a section");
    let (shell, mut output) = (Shell::new(cluster.scratch(""), ""), None);
    for (language, text) in blocks(section) {
        let text = dates.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new));
        if language == "sh" {
            output = Some(
                shell.run(&format!("export CONCLAVE_HOME=net/client0 {exports}\n{text}")).stdout,
            );
        } else {
            let output = output.as_deref().expect("a command");
            assert!(matches(&text, output), "the page shows:\n{text}\nprinted was:\n{output}");
        }
    }
    assert!(output.is_some(), "{heading} has no commands");
}

#[test]
fn an_accountant_gets_the_year_end_and_the_month_and_undoes_a_delete() {
    let Some(postgres) = Postgres::start() else { return };
    let cluster = start(Setup::default());
    cluster.conclave(0, &["call", "invoices", &drafts(7..9, 1 << 50)]).succeeds();
    cluster.conclave(1, &["call", "invoices", r#"{"accept":["acme/7"]}"#]).succeeds();
    // The ledger is younger than the page's dates.
    let dates = [("2026-12-31", "now"), ("2026-03-31", "now"), ("2026-04-01", "2999-01-01")];
    follow(&cluster, "", "What was true on 31 December?", &dates);
    follow(&cluster, "", "Who changed what in March?", &dates);
    let with_genesis = [
        ("2026-12", "now"),
        ("--until 2026-03", "--until now"),
        ("genesis.toml", "net/genesis.toml"),
    ];
    follow(&cluster, "", "Give an auditor the whole month", &with_genesis);
    follow(
        &cluster,
        &format!("DATABASE='{}'", postgres.url()),
        "Accepted in March, by buyer",
        &dates,
    );

    let before = sh(
        &cluster,
        "for i in 1 2 3; do client 0 put prices/$i $i >&2; done; client 0 get prices/ --prefix",
    )
    .succeeds()
    .stdout;
    let height = sh(&cluster, "client 1 del prices/ --prefix -w json").succeeds().json()["height"]
        .as_u64()
        .expect("a height");
    let (delete, earlier) = (height.to_string(), (height - 1).to_string());
    follow(&cluster, "", "Undo a mistaken delete", &[("440107", &delete), ("440106", &earlier)]);
    assert_eq!(sh(&cluster, "client 0 get prices/ --prefix").succeeds().stdout, before);
}
