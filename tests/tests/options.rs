//! Parses every option of every command, beside the arguments that it requires.

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command};
use std::collections::BTreeSet;

/// One of these suits each argument that does not list its values.
const SAMPLES: [&str; 14] = [
    "2",
    "0",
    "quorum",
    "2s",
    "0.5",
    "127.0.0.1:2",
    "http://localhost:2",
    "tab",
    "utf-8",
    "now",
    "UTC",
    "pbft",
    "pbft,raft",
    "5866666666666666666666666666666666666666666666666666666666666666",
];

#[test]
fn every_option_of_every_command_can_be_given() {
    let mut faults = Vec::new();
    for mut program in [conclave_client::cli::program(), conclave_node::command_line()] {
        program.build();
        let tried = try_all(&program, &mut faults);
        assert!(tried > 50, "only {tried} options of {program}");
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// Returns the number of options that were tried.
fn try_all(command: &Command, faults: &mut Vec<String>) -> usize {
    if command.has_subcommands() {
        let below = command.get_subcommands().filter(|it| it.get_name() != "help");
        return below.map(|it| try_all(it, faults)).sum();
    }
    // clap checks this only in builds with debug assertions.
    let ids: BTreeSet<_> = command.get_arguments().map(Arg::get_id).collect();
    assert_eq!(
        ids.len(),
        command.get_arguments().count(),
        "two arguments of {command} share an id"
    );
    let is_option = |arg: &&Arg| arg.get_long().is_some_and(|long| long != "help");
    let options: Vec<_> = command.get_arguments().filter(is_option).collect();
    for option in &options {
        faults.extend(
            parse(command, vec![option]).err().map(|why| format!("{command} {option}: {why}")),
        );
    }
    options.len()
}

/// Parses these arguments, and tries each one in turn that the parser misses.
fn parse<'a>(command: &'a Command, given: Vec<&'a Arg>) -> Result<(), String> {
    let mut ordered = given.clone();
    ordered.sort_by_key(|arg| (arg.is_last_set(), !arg.is_positional(), arg.get_index()));
    let line =
        [command.get_name().to_owned()].into_iter().chain(ordered.into_iter().flat_map(words));
    let Err(error) = command.clone().try_get_matches_from(line) else { return Ok(()) };
    let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg) else {
        return Err(error.to_string());
    };
    let bare = |text: &str| text.replace(['[', ']', '<', '>'], "");
    let is_missed = |arg: &&Arg| {
        let name = bare(&arg.to_string());
        !given.contains(arg) && missing.iter().any(|it| bare(it).split('|').any(|it| it == name))
    };
    let mut missed = command.get_arguments().filter(is_missed);
    let parses = missed.any(|arg| parse(command, [&given[..], &[arg]].concat()).is_ok());
    if parses { Ok(()) } else { Err(error.to_string()) }
}

fn words(arg: &Arg) -> Vec<String> {
    let name = arg
        .get_long()
        .map(|long| format!("--{long}"))
        .or(arg.is_last_set().then(|| "--".to_owned()));
    let count =
        arg.get_num_args().filter(|it| it.takes_values()).map_or(0, |it| it.min_values().max(1));
    name.into_iter().chain(std::iter::repeat_with(|| sample(arg)).take(count)).collect()
}

fn sample(arg: &Arg) -> String {
    let alone =
        Command::new("alone").arg(Arg::new("value").value_parser(arg.get_value_parser().clone()));
    let listed = arg.get_possible_values().into_iter().map(|it| it.get_name().to_owned());
    let defaults = arg.get_default_values().iter().map(|it| it.to_string_lossy().into_owned());
    let mut values = listed.chain(defaults).chain(SAMPLES.map(str::to_owned));
    values
        .find(|value| alone.clone().try_get_matches_from(["alone", value]).is_ok())
        .unwrap_or_default()
}
