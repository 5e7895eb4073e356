//! The options with which a user describes a file whose syntax is ambiguous.

/// The options that settle how a CSV file is read.
#[derive(Debug, Clone, Default)]
pub struct Syntax {
    /// The separator between fields. With `None` the first rows tell.
    pub separator: Option<u8>,
    /// The meaning of quotes in CSV. With `None` they are read as in RFC 4180, unless that probably loses records.
    pub quotes: Option<Quotes>,
    /// Where the names of the columns are.
    pub header: Header,
}

/// The values of `--quotes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Quotes {
    /// Quotes enclose a field, which may then contain separators and line breaks (RFC 4180)
    Csv,
    /// A quote is a character like any other, and each line is a row
    None,
}

/// Where the names of a CSV file's columns are.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Header {
    /// In the first line, unless that looks like a record.
    #[default]
    Assumed,
    /// In the first line.
    FirstLine,
    /// The file has no header, and these are the names.
    Given(Vec<String>),
}

/// The position of the column or field that the user means. Case and surrounding spaces matter only where they tell
/// two names apart.
pub(super) fn find_name<'a>(
    names: impl Iterator<Item = &'a String> + Clone,
    typed: &str,
) -> Option<usize> {
    let exact = |typed: &str| names.clone().position(|name| name == typed);
    exact(typed).or_else(|| exact(typed.trim())).or_else(|| {
        let typed = typed.trim().to_lowercase();
        let mut alike =
            names.clone().enumerate().filter(|(_, name)| name.trim().to_lowercase() == typed);
        alike.next().filter(|_| alike.next().is_none()).map(|(position, _)| position)
    })
}
