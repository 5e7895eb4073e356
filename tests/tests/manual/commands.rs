//! The lists of options in `docs/reference/commands.md` come from the `--help` of both programs.
//!
//! With `CONCLAVE_REWRITE=1`, the test writes them into the page.

use super::links::root;
use super::{code_spans, page};
use conclave_tests::{binaries, command};
use std::collections::BTreeMap;
use std::path::Path;

/// How each generated line begins.
const ITEM: &str = "- `-";

/// An option, as the help shows it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Flag {
    /// Such as `--out FILE`.
    usage: String,
    meaning: String,
}

#[test]
fn the_page_has_every_command_with_the_options_of_its_help() {
    let mut helps = BTreeMap::new();
    collect(&binaries::conclave(), &["conclave"], &mut helps);
    collect(&binaries::conclave_node(), &["conclave-node"], &mut helps);
    let page = page("reference/commands.md");
    let generated = with_options(&page, helps);
    if std::env::var_os("CONCLAVE_REWRITE").is_some() {
        std::fs::write(root().join("docs/reference/commands.md"), generated).expect("the page");
        return;
    }
    let difference = page.lines().zip(generated.lines()).find(|(old, new)| old != new);
    assert!(page == generated, "run this test with CONCLAVE_REWRITE=1: {difference:#?}");
}

/// Adds the help of the command that `words` name, or of all commands below it.
fn collect(program: &Path, words: &[&str], helps: &mut BTreeMap<String, String>) {
    let arguments = words[1..].iter().chain(&["--help"]);
    let help = command::run(program, arguments).succeeds().stdout;
    let (_, usage) = help.split_once("Usage:").expect("a line of usage");
    let (usage, rest) = usage.split_once('\n').expect("more than the usage");
    if !usage.ends_with("<COMMAND>") {
        helps.insert(words.join(" "), help);
        return;
    }
    // The commands stand under one heading or several, and before the options.
    let lines = rest.lines().take_while(|line| *line != "Options:");
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    for name in names.filter(|name| !["", "help"].contains(name)) {
        collect(program, &[words, &[name]].concat(), helps);
    }
}

/// The page, with a new list at the end of each command's section.
fn with_options(page: &str, mut helps: BTreeMap<String, String>) -> String {
    let global = flags(&helps["conclave put"], "Global options:");
    let (mut sections, mut described) = (Vec::new(), BTreeMap::new());
    for section in page.split("\n##") {
        let heading = section.lines().next().expect("a heading").trim_start_matches(['#', ' ']);
        let items = if heading == "Options of every `conclave` command" {
            list("conclave", &global, &mut described)
        } else if heading.starts_with('`') {
            let names = Vec::from_iter(code_spans(heading));
            let help = |name: &&str| helps.remove(*name).unwrap_or_else(|| panic!("no `{name}`"));
            let own = |help: String| {
                let all = ["Options:", "Global options:"]
                    .into_iter()
                    .flat_map(|heading| flags(&help, heading));
                Vec::from_iter(all.filter(|flag| !global.contains(flag)))
            };
            let all = Vec::from_iter(names.iter().map(help).map(own));
            assert!(all.iter().all(|it| *it == all[0]), "{heading} differ in their options");
            list(names[0], &all[0], &mut described)
        } else {
            sections.push(section.to_owned());
            continue;
        };
        let prose = Vec::from_iter(section.split("\n\n").filter(|it| !it.starts_with(ITEM)));
        let text = format!("{}\n\n{items}", prose.join("\n\n").trim_end());
        sections.push(format!("{}\n", text.trim_end()));
    }
    assert!(helps.is_empty(), "the page has no heading for {:?}", helps.keys());
    sections.join("\n##")
}

/// A command's options in Markdown. Those that an earlier command has too only refer to it.
fn list<'a>(command: &'a str, flags: &[Flag], described: &mut BTreeMap<Flag, &'a str>) -> String {
    let (mut items, mut shared) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for flag in flags {
        match *described.entry(flag.clone()).or_insert(command) {
            first if first == command => {
                items.push(format!("- `{}`: {}", flag.usage, flag.meaning))
            }
            first => shared.entry(first).or_default().push(format!("`{}`", flag.usage)),
        }
    }
    for (first, usages) in shared {
        let first = first.split_once(' ').map_or(first, |(_, words)| words);
        items.push(format!("- {}: as for `{first}`", usages.join(", ")));
    }
    items.join("\n")
}

/// The options under one heading of a help.
fn flags(help: &str, heading: &str) -> Vec<Flag> {
    let usage = help.lines().find(|line| line.starts_with("Usage:")).expect("a line of usage");
    let lines = help.lines().skip_while(|line| *line != heading).skip(1);
    let mut found: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in lines.take_while(|line| line.is_empty() || line.starts_with(' ')) {
        // An option is indented by two spaces if it has a short form, and by six if not. Descriptions are further in.
        if line.starts_with("  -") || line.starts_with("      --") {
            let (name, text) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
            found.push((name, vec![text.trim()]));
        } else {
            found.last_mut().expect("an option comes first").1.push(line.trim());
        }
    }
    found.retain(|(name, _)| !name.ends_with("--help"));
    let flag = |(name, lines): (&str, Vec<&str>)| {
        let mut meaning = markdown(&lines);
        if usage.contains(&format!(" {name}")) && !meaning.contains("[env: ") {
            meaning += " [required]";
        }
        Flag { usage: name.replace(['<', '>'], ""), meaning }
    };
    found.into_iter().map(flag).collect()
}

/// The lines of a description as one, followed by a list of the possible values.
fn markdown(lines: &[&str]) -> String {
    let (mut text, mut values) = (Vec::new(), Vec::new());
    for line in lines.iter().filter(|line| !["", "Possible values:"].contains(line)) {
        match line.strip_prefix("- ").map(|it| it.split_once(':').ok_or(it)) {
            Some(Ok((value, meaning))) => {
                values.push(format!("\n  - `{value}`: {}", meaning.trim()))
            }
            Some(Err(value)) => values.push(format!("\n  - `{value}`")),
            None => text.push(*line),
        }
    }
    let mut text = text.join(" ");
    // The help shows a variable's present value.
    if let Some((before, rest)) = text.split_once("[env: ") {
        let (name, rest) = rest.split_once('=').expect("a variable");
        text = format!("{before}[env: {name}]{}", rest.split_once(']').expect("its end").1);
    }
    (text + &values.concat()).replace('\\', r"\\")
}
