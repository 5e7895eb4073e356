//! `conclave mirror --history` between real clusters and a real PostgreSQL.

use super::{SECRETS, write_odd};
use crate::sealed::{self, sh};
use conclave_tests::postgres::Postgres;
use conclave_tests::shell::Shell;
use conclave_tests::{Cluster, CommandOutcome, Setup};

fn once(cluster: &Cluster, postgres: &Postgres, words: &str) -> CommandOutcome {
    sh(cluster, &format!("client 1 mirror {words} --history --no-follow --to '{}'", postgres.url()))
}

#[test]
fn each_change_arrives_once_while_all_sides_are_killed_under_load() {
    let Some(mut postgres) = Postgres::start() else { return };
    let mut cluster = Cluster::start();
    let (shell, log) = (Shell::new(cluster.scratch(""), ""), cluster.scratch("mirror.log"));
    let load = "conclave --home net/client0 bench --rate 100 --ops-per-transaction 4 --overwrite 300 --size 16 --duration 10m 2>&1";
    let load = shell.spawn(load, cluster.scratch("load.log"));
    let line = format!(
        "conclave --home net/client1 mirror bench/ --history --to '{}' 2>&1",
        postgres.url()
    );
    let follow = || {
        let mirror = shell.spawn(&line, log.clone());
        mirror.prints("is current");
        mirror
    };
    let mut mirror = follow();
    for round in 0..4 {
        match round {
            0 => {
                drop(mirror);
                mirror = follow();
            }
            1 => postgres.restart(""),
            2 => {
                cluster.nodes.iter_mut().for_each(|node| node.kill());
                cluster.start_all();
            }
            _ => drop(sh(&cluster, "client 1 del bench/ --prefix").succeeds()),
        }
        sh(&cluster, &format!("client 1 put bench/round {round} --timeout 60s")).succeeds();
        postgres.until(
            "SELECT max(value::int) FROM bench_history WHERE key = 'bench/round'",
            &round.to_string(),
        );
    }
    drop((load, mirror));
    let last = postgres.sql("SELECT next_height - 1 FROM bench_history_mirror");
    let listed = format!(
        r#"client 0 history bench/ --prefix --until block:{last} -w json | jq -r '"\(.height)|\(.index)|\(.key)|\(.version // "")|\(.timestamp_ms)"'"#
    );
    let table = postgres.sql(&format!(
        "SELECT height, index, key, version, (extract(epoch FROM time) * 1000)::bigint FROM bench_history WHERE height <= {last} ORDER BY height, index, step"
    ));
    assert!(table.lines().count() > 100);
    assert_eq!(table, sh(&cluster, &listed).succeeds().stdout.trim_end());
}

#[test]
fn no_key_or_value_stops_a_history_and_it_keeps_its_beginning() {
    let Some(postgres) = Postgres::start() else { return };
    let cluster = Cluster::start_with(&Setup::raft());
    let count = write_odd(&cluster);
    let height = cluster.height() + 1;
    sh(&cluster, "client 0 del odd/ --prefix").succeeds();
    once(&cluster, &postgres, "odd/").succeeds();
    let counts = "SELECT count(version), count(*), count(incomplete) = (SELECT incomplete FROM odd_history_mirror) FROM odd_history";
    assert_eq!(postgres.sql(counts), format!("{count}|{}|t", 2 * count));
    once(&cluster, &postgres, &format!("odd/ --since block:{height}")).exits(4).says(&["--reload"]);
    once(&cluster, &postgres, &format!("odd/ --since block:{height} --reload")).succeeds();
    once(&cluster, &postgres, "odd/").succeeds();
    assert_eq!(postgres.sql(counts), format!("0|{count}|t"));
    once(&cluster, &postgres, "even/ --table odd").exits(4).says(&["another prefix"]);
    sh(
        &cluster,
        &format!("client 1 mirror odd/ --table odd_history --no-follow --to '{}'", postgres.url()),
    )
    .exits(4);
}

#[test]
fn old_lines_are_decrypted_when_the_home_gets_a_key_and_sealed_again_without_the_option() {
    let Some(postgres) = Postgres::start() else { return };
    let cluster = sealed::start(Setup::default());
    sh(&cluster, SECRETS).succeeds();
    let found = "SELECT value->>'price', incomplete, (SELECT incomplete FROM deals_history_mirror) FROM deals_history";
    for (client, option, expected) in [
        (2, "--decrypt", "|sealed value|1"),
        (1, "--decrypt", "31415926||0"),
        (1, "", "|sealed value|1"),
    ] {
        sh(
            &cluster,
            &format!(
                "client {client} mirror deals/ {option} --history --no-follow --to '{}'",
                postgres.url()
            ),
        )
        .succeeds();
        assert_eq!(postgres.sql(found), expected);
    }
}
