//! What the page draws. It keeps three voices apart: its own, the names of organizations, and text that anybody may have chosen.

use conclave_protocol::receipt::description;
use data_encoding::BASE64;
use serde::Serialize;

/// A longer text is cut. The whole account has all of it.
const CHARACTERS_MAX: usize = 300;

/// The result of a check.
#[derive(Default, Serialize)]
pub(crate) struct PageReport {
    pub(crate) state: ReportState,
    /// One sentence: its condition, its fact, and the signers or the reason.
    pub(crate) headline: [Line; 3],
    pub(crate) fingerprint: Option<String>,
    pub(crate) is_compared: bool,
    /// What the file records, or what has failed.
    pub(crate) sections: Vec<Section>,
    /// The facts with nothing left out.
    pub(crate) account: String,
    pub(crate) signers: Vec<Line>,
    /// What the file does not prove.
    pub(crate) limits: Vec<&'static str>,
    /// Whether the file is an extract, whose rows can be added up and saved.
    pub(crate) has_rows: bool,
    /// Those rows as CSV, if the form asks for them.
    #[serde(skip)]
    pub(crate) sheet: Vec<u8>,
}

#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ReportState {
    /// A file is still missing.
    #[default]
    Empty,
    Proven,
    /// It is proven that a request did not have the effect that its text suggests.
    Refusal,
    NotProven,
}

#[derive(Serialize)]
pub(crate) struct Section {
    pub(crate) title: &'static str,
    pub(crate) lines: Vec<Line>,
}

pub(crate) type Line = Vec<Span>;

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Span {
    Name(String),
    Quoted(String),
    /// Quoted names with their values.
    Fields(Vec<[String; 2]>),
    Strong(&'static str),
    Alarm(&'static str),
    #[serde(untagged)]
    Own(String),
}

/// A line of spans. A plain string is the page's own voice.
macro_rules! spans {
    ($($span:expr),* $(,)?) => { vec![$($crate::report::Span::from($span)),*] };
}
pub(crate) use spans;

impl<T: Into<String>> From<T> for Span {
    fn from(text: T) -> Self {
        Self::Own(text.into())
    }
}

pub(crate) fn name(organization: &str) -> Span {
    Span::Name(visible(organization))
}

pub(crate) fn quoted(bytes: impl AsRef<[u8]>) -> Span {
    Span::Quoted(cut(literal(bytes.as_ref())))
}

/// Bytes in a form that no other bytes have.
pub(crate) fn literal(bytes: &[u8]) -> String {
    str::from_utf8(bytes)
        .map_or_else(|_| format!("base64 {}", BASE64.encode(bytes)), description::quoted)
}

/// The start of a text, escaped like a quoted one but without the marks.
pub(crate) fn visible(text: &str) -> String {
    let quoted = description::quoted(text);
    cut(quoted[1..quoted.len() - 1].to_owned())
}

pub(crate) fn cut(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(CHARACTERS_MAX) {
        text.replace_range(end.., "…");
    }
    text
}
