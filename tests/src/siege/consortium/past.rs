//! Checks the past at two drawn heights: the rows against an execution of the blocks, and the changes against the rows.
//! If the protocol has extracts, the present voters then sign both.

use super::member::Role;
use super::verdict::{Verdict, require, run_at_length};
use super::world::{HARBOR, World};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;
use std::collections::BTreeMap;

/// The value of each key, both as JSON spells them.
type Rows = BTreeMap<String, String>;

pub(super) fn check(world: &World) -> Verdict {
    let with_role =
        |role| world.members.iter().find(|it| it.role == role).ok_or("a role is missing");
    let (plain, pruning) = (with_role(Role::Plain)?, with_role(Role::Pruning)?);
    let (tip, mut random) =
        (plain.node.status_number("checkpoint")?, StdRng::seed_from_u64(world.order.seed));
    let earlier = random.random_range(1..tip);
    let later = random.random_range(earlier + 1..=tip);
    let read = |words: String| {
        let (shell, words) =
            (&world.organization(HARBOR).workstation, format!("{words} --layout jsonl --out -"));
        let replicas =
            run_at_length(world, shell, &format!("conclave --home client --timeout 10m {words}"))?;
        let archive = run_at_length(
            world,
            &pruning.server,
            &format!("conclave {words} --archive archive --genesis exchange/genesis.toml"),
        )?;
        let authors = |text: &str| {
            Vec::from_iter(text.lines().map(|line| {
                let line: Value = line.parse().expect("a line of JSON");
                ["organization", "time", "height", "index"]
                    .map(|name| line.get("written").unwrap_or(&line)[name].clone())
            }))
        };
        let [replicas, archive] =
            [replicas, archive].map(|it| (lines(&it.stdout), authors(&it.stdout)));
        require(replicas == archive, || {
            format!("the replicas and the archive differ in `{words}`")
        })?;
        Ok::<_, String>(replicas.0)
    };
    let at = |height| {
        Ok::<_, String>(apply(
            Rows::new(),
            read(format!("export '' --at block:{height} --with-leased"))?,
        ))
    };
    let (first, second) = (at(earlier)?, at(later)?);
    let changes =
        read(format!("history '' --prefix --since block:{} --until block:{later}", earlier + 1))?;
    let count = changes.len();
    require(apply(first, changes) == second, || {
        format!("the changes after block {earlier} do not lead to the keys at block {later}")
    })?;

    let signed = [
        (format!("export '' --at block:{later}"), second.len()),
        (format!("history '' --prefix --since block:{} --until block:{later}", earlier + 1), count),
    ];
    for (words, expected) in signed.into_iter().filter(|_| world.faults.replicas_may_lie()) {
        let script = format!(
            "conclave --home client --timeout 10m {words} --proof past.extract
            conclave receipt verify past.extract --genesis exchange/genesis.toml -w json"
        );
        let facts = run_at_length(world, &world.organization(HARBOR).workstation, &script)?.json();
        require(facts["count"] == expected, || {
            format!("the extract of `{words}` lacks some of {expected} rows: {facts}")
        })?;
    }

    let executed = run_at_length(
        world,
        &plain.server,
        &format!("conclave-node ledger export --home replica --state --to {later}"),
    )?;
    // It counts the leased keys, the events and the progress of imports, which it leaves out.
    let (_, left_out) = executed.stderr.split_once("left out:").unwrap_or_default();
    let left_out: usize = left_out.split(' ').filter_map(|it| it.parse::<usize>().ok()).sum();
    let model = apply(Rows::new(), lines(&executed.stdout));
    let is_same = model.iter().all(|(key, value)| second.get(key) == Some(value))
        && model.len() + left_out == second.len();
    require(is_same, || {
        format!(
            "the {} keys at block {later} are not the {} + {left_out} that its execution gives",
            second.len(),
            model.len()
        )
    })?;
    Ok(format!(
        "{count} changes lead from block {earlier} to the {} keys of block {later}",
        second.len()
    ))
}

/// Each line's key, and its value unless it is a delete. A history decodes events, so their values are not compared.
fn lines(text: &str) -> Vec<(String, Option<String>)> {
    let line = |line: Value| {
        let field =
            |name: &str| Some(line.get(name).or(line.get(format!("{name}_base64")))?.to_string());
        let key = field("key")?;
        let value =
            field("value").map(|it| if key.contains(".events/") { String::new() } else { it });
        Some((key, value))
    };
    text.lines().filter_map(|it| line(it.parse().expect("a line of JSON"))).collect()
}

fn apply(mut rows: Rows, lines: Vec<(String, Option<String>)>) -> Rows {
    for (key, value) in lines {
        match value {
            Some(value) => drop(rows.insert(key, value)),
            None => drop(rows.remove(&key)),
        }
    }
    rows
}
