//! `docs/reference/commands.md` against the `--help` of both programs.

use super::{code_spans, page, rows, sections};
use conclave_tests::{binaries, command};
use std::collections::BTreeMap;
use std::path::Path;

/// The long options of a command, each with its default.
type Options = BTreeMap<String, Fallback>;

/// What a command does without an option.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Fallback {
    /// It refuses to run.
    Required,
    /// It takes this value.
    Value(String),
    /// Anything else, which page and help describe in their own words.
    Other,
}

#[test]
fn the_page_has_every_command_and_option_with_its_default_and_no_others() {
    let mut actual = BTreeMap::new();
    collect(&binaries::conclave(), &["conclave"], &mut actual);
    collect(&binaries::conclave_node(), &["conclave-node"], &mut actual);
    let documented = documented();
    assert_eq!(
        documented.keys().collect::<Vec<_>>(),
        actual.keys().collect::<Vec<_>>(),
        "the commands in docs/reference/commands.md (left) and in --help (right)"
    );
    for (name, options) in &actual {
        assert_eq!(
            &documented[name], options,
            "the options of `{name}` in docs/reference/commands.md (left) and in --help (right)"
        );
    }
}

/// The commands that have a heading on the page.
fn documented() -> BTreeMap<String, Options> {
    let page = page("reference/commands.md");
    let (mut commands, mut global) = (BTreeMap::new(), Options::new());
    for (heading, text) in sections(&page) {
        if heading == "Options of every `conclave` command" {
            global = options_in_table(text);
        } else if heading.starts_with('`') {
            for name in code_spans(heading) {
                let mut options = options_in_table(text);
                if name.starts_with("conclave ") {
                    options.extend(global.clone());
                }
                commands.insert(name.to_owned(), options);
            }
        }
    }
    commands
}

fn options_in_table(text: &str) -> Options {
    let mut options = Options::new();
    for row in rows(text.find("| option |").map_or("", |at| &text[at..])) {
        let fallback = match row[1].strip_prefix('`').and_then(|rest| rest.strip_suffix('`')) {
            Some(value) if !value.starts_with('$') => Fallback::Value(value.to_owned()),
            _ if row[1] == "required" => Fallback::Required,
            _ => Fallback::Other,
        };
        let names = code_spans(row[0]).filter_map(long_option);
        options.extend(names.map(|name| (name.to_owned(), fallback.clone())));
    }
    options
}

/// Adds the command that `words` name, or all commands below it.
fn collect(program: &Path, words: &[&str], commands: &mut BTreeMap<String, Options>) {
    let arguments = words[1..].iter().chain(&["--help"]);
    let help = command::run(program, arguments).succeeds().stdout;
    let (_, usage) = help.split_once("Usage:").expect("a line of usage");
    let (usage, rest) = usage.split_once('\n').expect("more than the usage");
    if !usage.ends_with("<COMMAND>") {
        commands.insert(words.join(" "), options_in_help(&help));
        return;
    }
    // The commands stand under one heading or several, and before the options.
    let lines = rest.lines().take_while(|line| *line != "Options:");
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    for name in names.filter(|name| !["", "help"].contains(name)) {
        collect(program, &[words, &[name]].concat(), commands);
    }
}

fn options_in_help(help: &str) -> Options {
    let usage = help.lines().find(|line| line.starts_with("Usage:")).expect("a line of usage");
    let (_, list) = help.split_once("\nOptions:\n").expect("a list of options");
    let mut descriptions: Vec<(&str, String)> = Vec::new();
    let lines = list.lines().filter(|line| *line != "Global options:");
    for line in lines.take_while(|line| line.is_empty() || line.starts_with(' ')) {
        // An option is indented by two spaces if it has a short form, and by six if not. Descriptions are further in.
        if line.starts_with("  -") || line.starts_with("      --") {
            descriptions.push((long_option(line).expect("a long form"), String::new()));
        }
        descriptions.last_mut().expect("an option comes first").1.push_str(line);
    }
    descriptions.retain(|(name, _)| *name != "--help");
    let fallback = |name: &str, description: &str| {
        let default = description.split_once("[default: ").and_then(|(_, it)| it.split_once(']'));
        let is_in_usage = usage.split(' ').any(|word| word == name);
        match default {
            Some((value, _)) if !value.contains(' ') => Fallback::Value(value.to_owned()),
            None if is_in_usage && !description.contains("[env: ") => Fallback::Required,
            _ => Fallback::Other,
        }
    };
    descriptions.iter().map(|(name, text)| ((*name).to_owned(), fallback(name, text))).collect()
}

fn long_option(text: &str) -> Option<&str> {
    text.split(' ').find(|word| word.starts_with("--"))
}
