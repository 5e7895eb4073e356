//! Mirrors between real clusters and a real PostgreSQL.

use super::{DECRYPT, SECRETS, write_odd};
use crate::sealed::{self, sh};
use conclave_tests::hosts::Network;
use conclave_tests::postgres::Postgres;
use conclave_tests::shell::Shell;
use conclave_tests::{Cluster, CommandOutcome, Running, Setup};
use rustix::process::Signal;

/// Starts a mirror of this prefix, and waits until it is current.
fn follow(cluster: &Cluster, postgres: &Postgres, prefix: &str) -> Running {
    let line =
        format!("conclave --home net/client1 mirror {prefix} --to '{}' 2>&1", postgres.url());
    let mirror = Shell::new(cluster.scratch(""), "").spawn(&line, cluster.scratch("mirror.log"));
    mirror.prints("is current");
    mirror
}

fn once(cluster: &Cluster, postgres: &Postgres, words: &str) -> CommandOutcome {
    sh(cluster, &format!("client 1 mirror {words} --no-follow --to '{}'", postgres.url()))
}

/// The number of rows, which have to be those of the ledger at the table's revision.
#[track_caller]
fn rows(cluster: &Cluster, postgres: &Postgres, table: &str) -> usize {
    let export = |revision: &str| {
        sh(
            cluster,
            &format!(
                "client 0 export {table}/ --rev {revision} --with-leased --layout jsonl --out -"
            ),
        )
        .succeeds()
        .stdout
    };
    postgres.compare(table, export).expect("an equal table")
}

#[test]
fn the_table_always_shows_one_revision_while_all_sides_are_killed_under_load() {
    let Some(mut postgres) = Postgres::start() else { return };
    let mut cluster = Cluster::start();
    let load = "conclave --home net/client0 bench --rate 50 --ops-per-transaction 4 --overwrite 300 --size 16 --duration 10m 2>&1";
    let _load = Shell::new(cluster.scratch(""), "").spawn(load, cluster.scratch("load.log"));
    let mut mirror = follow(&cluster, &postgres, "bench/");
    for round in 0..8 {
        match round % 4 {
            0 => {
                drop(mirror);
                mirror = follow(&cluster, &postgres, "bench/");
            }
            1 => postgres.restart(""),
            2 => {
                cluster.nodes.iter_mut().for_each(|node| node.kill());
                cluster.start_all();
            }
            _ => drop(sh(&cluster, "client 1 del bench/ --prefix").succeeds()),
        }
        rows(&cluster, &postgres, "bench");
        sh(&cluster, &format!("client 1 put bench/round {round}")).succeeds();
        postgres.until("SELECT value FROM bench WHERE key = 'bench/round'", &round.to_string());
        postgres.until("SELECT count(*) > 20 FROM bench", "t");
        rows(&cluster, &postgres, "bench");
    }
    mirror.prints("the mirror waits: PostgreSQL");
}

#[test]
fn no_key_or_value_stops_a_mirror_and_it_lists_again_after_a_compaction() {
    let Some(postgres) = Postgres::start() else { return };
    let cluster = Cluster::start_with(&Setup::tendermint());
    once(&cluster, &postgres, "odd/").succeeds();
    let count = write_odd(&cluster);
    once(&cluster, &postgres, "odd/").succeeds();
    assert_eq!(rows(&cluster, &postgres, "odd"), count);
    assert_eq!(
        postgres.sql("SELECT count(value), count(value_bytes), count(key_bytes) FROM odd"),
        "5|3|3"
    );
    sh(&cluster, "client 0 del odd/deep; client 0 put a 1; client 0 put a 2; client 0 compact $(client 0 export a --out a.csv -w json | jq .revision)").succeeds();
    once(&cluster, &postgres, "odd/").succeeds().says(&["compacted"]);
    assert_eq!(rows(&cluster, &postgres, "odd"), count - 1);
}

#[test]
fn a_mirror_refuses_a_table_that_is_not_its_own_and_a_ledger_that_went_back() {
    let Some(postgres) = Postgres::start() else { return };
    let mut cluster = Cluster::start_with(&Setup::raft());
    sh(&cluster, "client 0 put t/kept 1").succeeds();
    cluster.stop_all();
    sh(&cluster, "cp -a net backup").succeeds();
    cluster.start_all();
    sh(&cluster, "for i in 1 2 3; do client 0 put t/lost $i; done").succeeds();
    let mirror = follow(&cluster, &postgres, "t/");
    once(&cluster, &postgres, "t/ --table public.t").exits(4).says(&["another mirror"]);
    drop(mirror);
    once(&cluster, &postgres, "u/ --table t --reload").exits(4).says(&["another prefix"]);
    once(&Cluster::start_with(&Setup::raft()), &postgres, "t/").exits(4).says(&["another cluster"]);

    cluster.stop_all();
    sh(&cluster, "rm -r net; mv backup net").succeeds();
    cluster.start_all();
    for growth in [0, 20] {
        sh(&cluster, &format!("for i in $(seq {growth}); do client 0 put other $i; done"))
            .succeeds();
        once(&cluster, &postgres, "t/").exits(4).says(&["went back", "--reload"]);
        cluster.accept_loss();
    }
    once(&cluster, &postgres, "t/ --reload").succeeds();
    assert_eq!(rows(&cluster, &postgres, "t"), 1);

    postgres.sql("ALTER TABLE t RENAME TO u; CREATE TABLE t (LIKE u); CREATE TABLE v_mirror ()");
    for prefix in ["t/", "u/", "v/"] {
        once(&cluster, &postgres, prefix).exits(4).says(&["was not made by a mirror"]);
    }
    postgres.sql("DROP TABLE t");
    once(&cluster, &postgres, "t/").succeeds();
    assert_eq!(rows(&cluster, &postgres, "t"), 1);
}

#[test]
fn a_running_mirror_notices_a_restore_that_it_has_slept_through() {
    let Some(postgres) = Postgres::start() else { return };
    let mut cluster = Cluster::start();
    let mut mirror = follow(&cluster, &postgres, "t/");
    cluster.stop_all();
    sh(&cluster, "mkdir backup; cp -a net/node? backup").succeeds();
    cluster.start_all();
    sh(&cluster, "client 0 put t/lost 1").succeeds();
    postgres.until("SELECT key FROM t", "t/lost");
    mirror.signal(Signal::STOP);
    cluster.stop_all();
    sh(&cluster, "rm -r net/node?; mv backup/* net").succeeds();
    cluster.start_all();
    cluster.accept_loss();
    sh(&cluster, "for i in $(seq 20); do client 0 put t/$i 1; done").succeeds();
    mirror.signal(Signal::CONT);
    assert_eq!(mirror.ends(), Some(4), "{}", mirror.output());
    assert_eq!(postgres.sql("SELECT key FROM t"), "t/lost");
}

#[test]
fn a_table_has_plaintexts_only_while_its_mirror_is_asked_to_decrypt() {
    let Some(postgres) = Postgres::start() else { return };
    let cluster = sealed::start(Setup::default());
    once(&cluster, &postgres, "'' --table t --decrypt").succeeds();
    sh(&cluster, SECRETS).succeeds();
    for (option, expected) in [
        (DECRYPT, "31415926|27182818"),
        ("", "|5"),
        (DECRYPT, "31415926|27182818"),
        ("--decrypt", "31415926|"),
    ] {
        let said = once(&cluster, &postgres, &format!("'' --table t {option}")).succeeds().stderr;
        assert_eq!(said.contains("stay sealed"), option != DECRYPT, "{said}");
        assert_eq!(
            postgres.sql(
                "SELECT sum((value->'price')::int), sum((value#>'{bid,$opened}')::int) FROM t"
            ),
            expected
        );
    }
}

#[test]
fn a_mirror_decrypts_its_sealed_rows_once_it_gets_a_key_or_becomes_a_recipient() {
    let Some(postgres) = Postgres::start() else { return };
    let cluster = sealed::start(Setup::default());
    sh(&cluster, SECRETS).succeeds();
    let line = format!(
        "conclave --home net/client2 mirror '' --table t {DECRYPT} --to '{}' 2>&1",
        postgres.url()
    );
    let mirror = Shell::new(cluster.scratch(""), "").spawn(&line, cluster.scratch("mirror.log"));
    let state = "SELECT sum((value->'price')::int), sum((value#>'{bid,$opened}')::int), (SELECT incomplete FROM t_mirror) FROM t";
    postgres.until(state, "||3");
    sh(&cluster, "client 0 put deals/1 '{\"price\":1}'; client 0 put deals/2 '{\"price\":2}'; client 0 put deals/3 3; client 0 del deals/3").succeeds();
    postgres.until(state, "||4");
    sh(&cluster, "owner 2 sealed recipient >file; owner 0 sealed add deals/ file; owner 2 sealed key --out net/client2").succeeds();
    postgres.until(state, "3|27182818|1");
    mirror.prints("plaintexts from these seals: 'deals/'");
    drop(mirror);
    sh(&cluster, "owner 0 sealed create own/; client 0 put own/1 '{\"price\":4}'").succeeds();
    let again = || {
        sh(
            &cluster,
            &format!(
                "client 2 mirror '' --table t {DECRYPT} --only-seal own/ --no-follow --to '{}'",
                postgres.url()
            ),
        )
        .succeeds()
    };
    again().says(&["stay sealed"]);
    sh(&cluster, "owner 0 sealed add own/ file").succeeds();
    again();
    assert_eq!(postgres.sql(state), "7|27182818|1");
}

#[test]
fn a_table_of_release_0_7_gets_the_new_columns_and_its_rows_again() {
    let Some(postgres) = Postgres::start() else { return };
    let cluster = Cluster::start_with(&Setup::raft());
    sh(&cluster, r#"client 0 put t/1 '{"a":1e999,"b":2}'"#).succeeds();
    once(&cluster, &postgres, "t/").succeeds();
    postgres.sql("UPDATE t SET value = NULL; ALTER TABLE t DROP incomplete; ALTER TABLE t_mirror DROP incomplete, DROP secrets, DROP options");
    once(&cluster, &postgres, "t/").succeeds();
    assert_eq!(
        postgres.sql("SELECT value, value_text, incomplete FROM t"),
        r#"{"a": null, "b": 2}|{"a":1e999,"b":2}|replaced field"#
    );
}

#[test]
fn a_mirror_agrees_with_psql_on_the_certificates_of_postgresqls_manual() {
    let Some(mut postgres) = Postgres::start() else { return };
    let (cluster, network, server) =
        (Cluster::start_with(&Setup::raft()), Network::take(), postgres.shell());
    let (host, directory) = (network.host(1), server.path(""));
    server.run(
        r#"request() { name=$1; shift; openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $name.key "$@"; }
        sign() { own=$1 host=$2 by=$3; shift 3; request $own -subj /CN=$host | openssl x509 -req -CA $by.crt -CAkey $by.key -out $own.crt "$@"; }
        echo basicConstraints=CA:TRUE >authority; echo subjectAltName=DNS:other >other; echo keyUsage=cRLSign >lists
        for name in root stranger; do request $name -x509 -subj /CN=root -out $name.crt; done; request own -x509 -subj /CN=db -out own.crt
        sign middle middle root -extfile authority; sign analyst analyst root; sign misused db root -extfile lists
        sign plain db root; sign forged db stranger; sign expired db root -days -1; sign named db root -extfile other
        sign deep db middle; cat middle.crt >>deep.crt; sign usurped db analyst; cat analyst.crt >>usurped.crt
        printf '[ca]\ndefault_ca=c\n[c]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\ndefault_crl_days=9\n' >ca.conf; : >index; echo 01 >number
        authority() { openssl ca -config ca.conf -cert root.crt -keyfile root.key "$@"; }
        authority -gencrl -out empty.crl; authority -revoke plain.crt; authority -gencrl -out plain.crl
        printf 'local all all trust\nhostssl all all all cert\n' >data/pg_hba.conf"#,
    );
    const FULL: &str = "host=db sslmode=verify-full sslrootcert=root.crt";
    for (certificate, cases) in [
        (
            "plain",
            &[
                (FULL, true),
                ("sslmode=allow", true),
                ("sslmode=require", true),
                ("host=other sslmode=verify-full sslrootcert=root.crt", false),
            ][..],
        ),
        (
            "plain",
            &[
                ("sslmode=verify-ca sslrootcert=root.crt sslcrl=empty.crl", true),
                ("sslmode=verify-ca sslrootcert=root.crt sslcrl=plain.crl", false),
            ],
        ),
        (
            "own",
            &[
                (
                    "host=db sslmode=verify-full sslrootcert=own.crt target_session_attrs=primary",
                    true,
                ),
                (FULL, false),
            ],
        ),
        ("deep", &[(FULL, true), ("sslmode=require ssl_max_protocol_version=TLSv1.2", true)]),
        ("named", &[(FULL, false)]),
        ("misused", &[(FULL, false)]),
        ("forged", &[(FULL, false)]),
        ("expired", &[(FULL, false)]),
        ("usurped", &[(FULL, false), ("sslmode=verify-ca sslrootcert=analyst.crt", false)]),
    ] {
        postgres.restart(&format!("-h {host} --ssl=on --ssl_cert_file=../{certificate}.crt --ssl_key_file=../{certificate}.key --ssl_ca_file=../root.crt"));
        for (options, connects) in cases {
            let to = format!(
                "hostaddr={host} port=5432 user=analyst dbname=postgres sslcert=own-copy.crt sslkey=own-copy.key {options}"
            );
            let run = |program: &str| {
                let copy = "install -m 600 analyst.key own-copy.key; cp analyst.crt own-copy.crt";
                sh(&cluster, &format!("cd {}; {copy}; {program} '{to}'", directory.display()))
            };
            let (psql, mirror) = (
                run("psql -Xc ''"),
                run("conclave --home $OLDPWD/net/client0 mirror t/ --no-follow --to"),
            );
            assert_eq!(
                [psql.code == 0, mirror.code == 0],
                [*connects; 2],
                "{certificate} {options}: {}{}",
                psql.stderr,
                mirror.stderr
            );
        }
    }
}

#[test]
fn a_mirror_checks_as_much_of_a_certificate_as_sslmode_demands() {
    let Some(mut postgres) = Postgres::start() else { return };
    let (cluster, network, server) =
        (Cluster::start_with(&Setup::raft()), Network::take(), postgres.shell());
    let (host, directory) = (network.host(1), server.path(""));
    server.run(
        "new() { name=$1; shift; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$name -keyout $name.key -out $name.crt \"$@\"; }
        new authority; new stranger
        for name in db analyst; do new $name -CA authority.crt -CAkey authority.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:$name; done
        printf 'local all all trust\\nhostssl all all all scram-sha-256 clientcert=verify-full\\n' >data/pg_hba.conf",
    );
    let connect = |name: &str, options: &str| {
        let variables = format!(
            "PGHOSTADDR={host} PGPORT=5432 PGPASSWORD='pass word' PGSSLCERT=analyst.crt PGSSLKEY=analyst.key"
        );
        let mirror = format!(
            "conclave --home $OLDPWD/net/client0 mirror t/ --no-follow --to 'postgresql://analyst@{name}/postgres?{options}'"
        );
        sh(&cluster, &format!("cd {}; {variables} {mirror}", directory.display()))
    };
    postgres.restart(&format!("-h {host}"));
    connect("db", "sslmode=require").exits(6).says(&["does not support TLS"]);
    postgres.restart(&format!("-h {host} --ssl=on --ssl_cert_file=../db.crt --ssl_key_file=../db.key --ssl_ca_file=../authority.crt"));
    for (name, options, code) in [
        ("db", "", 0),
        ("db", "password=wrong", 6),
        ("db", "sslmode=disable", 6),
        ("db", "sslmode=verify-full&sslrootcert=authority.crt&channel_binding=require", 0),
        ("db", "sslmode=verify-full", 6),
        ("db", "sslmode=require&sslrootcert=stranger.crt", 6),
        ("other", "sslmode=verify-ca&sslrootcert=authority.crt", 0),
        ("other", "sslmode=verify-full&sslrootcert=authority.crt", 6),
        ("db", "sslmode=verify-full&sslrootcert=db.crt", 0),
        ("db", "gssencmode=require", 3),
        ("db", "sslmode=verify", 3),
    ] {
        connect(name, options).exits(code);
    }
}
