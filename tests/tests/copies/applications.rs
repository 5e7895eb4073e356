//! Decrypted copies of an application's rows and events.

use crate::invoices::{drafts, start};
use crate::sealed::sh;
use conclave_tests::Setup;
use conclave_tests::postgres::Postgres;
use conclave_tests::shell::Shell;

#[test]
fn a_bid_is_opened_where_the_module_has_stored_it_and_not_where_a_rival_has_pasted_it() {
    let cluster = start(Setup::default());
    sh(&cluster, &format!("client 0 call invoices '{}'", drafts(7..8, 1 << 50))).succeeds();
    let seal = r#"client 1 call invoices '{"accept":["acme/7"]}'
        owner 0 sealed recipient >file; owner 2 sealed create initech/acme/ file
        for id in 0 2; do owner $id sealed key --out net/client$id; done"#;
    sh(&cluster, seal).succeeds();
    let postgres = Postgres::start();
    let _mirror = postgres.as_ref().map(|it| {
        let line = format!(
            "conclave --home net/client0 mirror '' --table t --decrypt --to '{}' 2>&1",
            it.url()
        );
        let mirror =
            Shell::new(cluster.scratch(""), "").spawn(&line, cluster.scratch("mirror.log"));
        mirror.prints("is current");
        mirror
    });
    let bid = r#"bid=$(client 2 sealed wrap initech/acme/ --about acme/7 918273645)
        client 2 call invoices "{\"bid\":{\"id\":\"acme/7\",\"rate\":$bid}}"
        client 1 put open/1 "$bid"; client 1 put reserved/1 "$bid"; pass reserve shop reserved/"#;
    sh(&cluster, bid).succeeds();
    for (command, count) in
        [("export ''", 1), ("export '' --at now", 1), ("history '' --prefix", 2)]
    {
        let script = format!(
            "client 0 {command} --decrypt --layout jsonl --out - | grep 918273645 | jq -r .key"
        );
        let keys = sh(&cluster, &script).succeeds().stdout;
        assert!(
            keys.lines().count() == count && keys.lines().all(|it| it.starts_with("invoices")),
            "{keys}"
        );
    }
    if let Some(postgres) = postgres {
        postgres.until("SELECT count(*) FROM t WHERE incomplete = 'pasted input'", "2");
        let opened = "SELECT key FROM t WHERE value::text LIKE '%918273645%'";
        assert_eq!(postgres.sql(opened), "invoices/inv/rows/acme/7");
    }
}
