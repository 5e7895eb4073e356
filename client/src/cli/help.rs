//! The headings under which `conclave --help` lists the commands. clap itself has only one heading for all of them.

use clap::Command;
use std::fmt::Write as _;

/// Each heading with its commands. The first three have all that a new cluster needs, and fit on one screen.
const GROUPS: [(&str, &[&str]); 11] = [
    ("Set up a cluster", &["join-file", "genesis", "sealed", "gateway"]),
    ("Read and write", &["put", "get", "delete", "cas", "txn", "watch"]),
    ("Inspect a cluster", &["status", "doctor", "view", "members", "organizations", "limits"]),
    ("Applications", &["call", "query", "lookup", "events", "applications", "application"]),
    ("Browse the ledger and check proofs", &["history", "block", "receipt", "evidence"]),
    ("Move data in and out", &["import", "export", "mirror"]),
    ("Leases, locks and elections", &["lease", "lock", "elect", "token"]),
    (
        "Change members, clients and limits",
        &[
            "propose",
            "proposals",
            "approve",
            "withdraw",
            "replica",
            "init",
            "passphrase",
            "clients",
        ],
    ),
    ("Measure and try", &["bench", "demo"]),
    ("Maintain an old ledger", &["compact", "anchor", "recover"]),
    ("Help", &["completions", "manual"]),
];

/// clap adds the command `help` only when it parses, so the last group gets this line for it.
const HELP: (&str, &str) = ("help", "Prints this message, or the help of a command");

/// Makes the help list the commands by group. Manual pages have no headings, but take the same order.
pub(super) fn with_groups(program: Command) -> Command {
    let template = template(&program);
    program.help_template(template).mut_subcommands(|command| {
        let position = names().position(|name| name == command.get_name());
        command.display_order(position.unwrap_or(usize::MAX))
    })
}

fn names() -> impl Iterator<Item = &'static str> {
    GROUPS.iter().flat_map(|(_, names)| names.iter().copied())
}

/// clap's usual template, with the groups in place of its list of commands.
fn template(program: &Command) -> String {
    let styles = program.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let width = names().map(str::len).max().unwrap_or(0);
    let line = |name: &str, about: &str| format!("  {literal}{name:width$}{literal:#}  {about}\n");
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        let commands = names.iter().filter_map(|name| program.find_subcommand(name));
        text.extend(commands.map(|command| line(command.get_name(), &summary(command))));
    }
    format!("{text}{}\n{header}Options:{header:#}\n{{options}}", line(HELP.0, HELP.1))
}

fn summary(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    command.get_visible_aliases().fold(about, |text, alias| format!("{text} [alias: {alias}]"))
}

#[cfg(test)]
mod tests {
    use super::super::Arguments;
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let program = Arguments::command();
        let mut commands: Vec<&str> = program.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = names().collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands, "the commands in GROUPS (left) and in the parser (right)");
    }

    #[test]
    fn a_command_lists_its_own_options_before_the_global_ones() {
        let help = with_groups(Arguments::command())
            .try_get_matches_from(["conclave", "get", "-h"])
            .unwrap_err()
            .to_string();
        let (own, global) = help.split_once("Global options:").unwrap();
        assert!(own.contains("--receipt") && !own.contains("--home") && global.contains("--home"));
    }

    #[test]
    fn the_help_has_commands_under_their_headings_and_then_the_options() {
        let help = with_groups(Arguments::command()).render_help().to_string();
        let mut rest = help.as_str();
        for part in [
            "Usage: conclave [OPTIONS] <COMMAND>\n\nSet up a cluster:\n  join-file  ",
            "\n\nRead and write:\n  put            Sets a key\n",
            "Removes a key [alias: del]\n",
            "\n\nMaintain an old ledger:\n  compact  ",
            "\n  help  ",
            "\n\nOptions:\n",
            "--home",
        ] {
            rest = rest.split_once(part).unwrap_or_else(|| panic!("{part:?} in:\n{help}")).1;
        }
    }
}
