//! Reads one profile from a file in the format of `~/.aws/credentials` or `~/.aws/config`.

/// A line that is neither a comment nor the start of a section.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ProfileLine {
    /// From 1.
    pub(super) number: usize,
    /// In lower case.
    pub(super) name: String,
    /// `None` if no `=` follows the name.
    pub(super) value: Option<String>,
}

/// What a file says about one profile.
#[derive(Default)]
pub(super) struct Profile {
    pub(super) lines: Vec<ProfileLine>,
    pub(super) has_section: bool,
}

impl Profile {
    /// Lines above the first section count for every profile, so a file of variables works too.
    pub(super) fn read(text: &str, name: &str) -> Self {
        let mut profile = section(text, true, &[&[name], &["profile", name]]);
        let services = profile.lines.iter().find(|it| it.name == "services");
        if let Some(services) = services.and_then(|it| it.value.clone()) {
            profile.lines.extend(section(text, false, &[&["services", &services]]).lines);
        }
        profile
    }
}

/// The lines of the sections whose titles have these words. Lines that are indented below a service count only for `s3`.
fn section(text: &str, mut is_meant: bool, titles: &[&[&str]]) -> Profile {
    let mut profile = Profile::default();
    // The indentation of the last name without a value, and whether it was `s3`.
    let mut parent: Option<(usize, bool)> = None;
    for (number, whole) in (1..).zip(text.lines()) {
        let (line, indent) = (whole.trim(), whole.len() - whole.trim_start().len());
        if let Some((title, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
            let words = || title.split_whitespace();
            is_meant = titles.iter().any(|it| words().eq(it.iter().flat_map(|it| it.split(' '))));
            (profile.has_section, parent) = (profile.has_section || is_meant, None);
        } else if is_meant && !line.is_empty() && !line.starts_with(['#', ';']) {
            let mut line = parse(number, line);
            parent = parent.filter(|(outer, _)| indent > *outer);
            match parent {
                None if line.value.as_deref() == Some("") => {
                    parent = Some((indent, line.name == "s3"));
                }
                Some((_, false)) => {}
                None => profile.lines.push(line),
                Some((_, true)) => {
                    if line.name == "endpoint_url" {
                        line.name.push_str("_s3");
                    }
                    profile.lines.push(line);
                }
            }
        }
    }
    profile
}

fn parse(number: usize, line: &str) -> ProfileLine {
    let line = line.trim_start_matches("export ").trim_start();
    let end = line.find(|it: char| it.is_whitespace() || "=:".contains(it));
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let value = rest.trim_start().strip_prefix(['=', ':']);
    let value = value.map(|it| it.trim().trim_matches(['"', '\'']).to_owned());
    ProfileLine { number, name: name.to_ascii_lowercase(), value }
}
