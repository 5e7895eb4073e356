//! Internal: the three-part transaction script that `etcdctl txn` reads.
//!
//! The first part holds compares, the second the operations that run if all compares hold, and the third those that run
//! otherwise. A blank line ends each part.
//!
//! | part     | lines                                                                      |
//! |----------|----------------------------------------------------------------------------|
//! | compares | `create("k") = "0"`, `mod("k") > "7"`, `version("k") != "2"`, `value("k") < "v"` |
//! | then     | `put KEY VALUE`, `get KEY [END] [--prefix] [--from-key] [--limit=N]`, `del KEY` |
//! | else     | the same                                                                   |
//!
//! A word in double quotes may use the escapes of a C string, and a word in single quotes is taken literally. A key or a value
//! that looks like an option needs quotes. As in etcd, the END `"\x00"` means all keys from KEY on.
//!
//! A script with a compare such as `revision("k") = "12"` is a call, which [`parse_call`] reads.
//!
//! An extra blank line moves all operations after it into the next part. [`parse`] refuses a script where this has
//! certainly happened, and [`warning`] warns of one where it has probably happened.

use conclave_protocol::kv::call::{self, Delete, KeyRange, Op, Put, Range, Txn};
use conclave_protocol::kv::{Compare, Operation, Relation, Target, Transaction, prefix_end};

use crate::text::{looks_like_option, unescape};

/// A line of a script that cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct ScriptError {
    /// The line, counted from 1.
    pub line: usize,
    /// The mistake, or what was expected.
    pub reason: String,
}

/// Reads a whole script.
///
/// # Errors
/// [`ScriptError`] at the first line that is neither a compare nor an operation, or that follows the third part. A script in
/// which no operation can ever run is an error too.
pub fn parse(script: &str) -> Result<Transaction, ScriptError> {
    read(script, Unit::Heights)
}

/// Reads a script that compares a `revision`, which only a call can do; `None` for any other script.
///
/// # Errors
/// As [`parse`], and for a compare of heights, which a call does not know.
pub fn parse_call(script: &str) -> Result<Option<Txn>, ScriptError> {
    let mut compares = script.lines().map(str::trim).take_while(|line| !line.is_empty());
    if !compares.any(|line| line.split('(').next().is_some_and(|it| it.trim() == "revision")) {
        return Ok(None);
    }
    let Transaction { compares, then, otherwise } = read(script, Unit::Revisions)?;
    let ops = |operations: Vec<Operation>| operations.into_iter().map(call_op).collect();
    let compares = compares.into_iter().map(call_compare).collect();
    Ok(Some(Txn { compares, then: ops(then), otherwise: ops(otherwise) }))
}

/// The numbers by which a script compares when a key was written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Heights,
    Revisions,
}

fn call_compare(Compare { key, relation, target }: Compare) -> call::Compare {
    let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let target = match target {
        Target::Value(value) => call::Target::Value(value),
        Target::CreateRevision(number) => call::Target::CreateRevision(signed(number)),
        Target::ModRevision(number) => call::Target::ModRevision(signed(number)),
        Target::Version(number) => call::Target::Version(signed(number)),
    };
    call::Compare { keys: KeyRange::key(key), relation, target }
}

fn call_op(operation: Operation) -> Op {
    match operation {
        Operation::Put { key, value } => Put::new(key, value).into(),
        Operation::Get { key } => Range::new(KeyRange::key(key)).into(),
        Operation::Delete { key } => Delete::new(KeyRange::key(key)).into(),
        Operation::Range { from, to, limit } => {
            let keys = KeyRange { from, to: to.map(serde_bytes::ByteBuf::into_vec) };
            Range { limit: limit.into(), ..Range::new(keys) }.into()
        }
    }
}

fn read(script: &str, unit: Unit) -> Result<Transaction, ScriptError> {
    let mut transaction = Transaction::default();
    let mut part = 0;
    for (index, text) in script.lines().enumerate() {
        let text = text.trim();
        let at = |reason| ScriptError { line: index + 1, reason };
        match part {
            _ if text.is_empty() => part += 1,
            0 => transaction.compares.push(compare(text, unit).map_err(at)?),
            1 => transaction.then.push(operation(text).map_err(at)?),
            2 => transaction.otherwise.push(operation(text).map_err(at)?),
            _ => return Err(at("a script has three parts, and this is a fourth".into())),
        }
    }
    let Transaction { compares, then, otherwise } = &transaction;
    let refused = |reason: &str| Err(ScriptError { line: 1, reason: reason.into() });
    if compares.is_empty() && then.is_empty() {
        if otherwise.is_empty() {
            return refused(
                "the script is empty; expected compares, then operations, each part ended by a blank line",
            );
        }
        return refused(
            "the operations are in the third part, which never runs without a compare; remove a blank line above them",
        );
    }
    Ok(transaction)
}

/// A warning about a valid script that probably does not do what its author meant.
#[must_use]
pub fn warning(transaction: &Transaction) -> Option<&'static str> {
    let writes = |operation: &Operation| {
        matches!(operation, Operation::Put { .. } | Operation::Delete { .. })
    };
    (transaction.then.is_empty() && transaction.otherwise.iter().any(writes)).then_some(
        "the second part is empty, so the writes run only if a compare fails; to run them if all hold, leave out the \
         second blank line",
    )
}

fn compare(text: &str, unit: Unit) -> Result<Compare, String> {
    const EXPECTED: &str =
        "expected a compare such as value(\"key\") = \"text\" or mod(\"key\") > \"0\"";
    let malformed = || format!("{EXPECTED}, found: {text}");
    let (property, rest) = text.split_once('(').ok_or_else(malformed)?;
    let (key, rest) = word(rest.trim_start(), &[')'])?.ok_or_else(malformed)?;
    let rest = rest.trim_start().strip_prefix(')').ok_or_else(malformed)?.trim_start();
    let (relation, rest) = if let Some(rest) = rest.strip_prefix("!=") {
        (Relation::NotEqual, rest)
    } else if let Some(rest) = rest.strip_prefix('=') {
        (Relation::Equal, rest)
    } else if let Some(rest) = rest.strip_prefix('<') {
        (Relation::Less, rest)
    } else if let Some(rest) = rest.strip_prefix('>') {
        (Relation::Greater, rest)
    } else {
        return Err(malformed());
    };
    if rest.starts_with(['=', '<', '>']) {
        return Err(format!("expected =, !=, < or > in a compare, found: {text}"));
    }
    let (right, rest) = word(rest.trim_start(), &[])?.ok_or_else(malformed)?;
    if !rest.trim().is_empty() {
        return Err(format!("nothing may follow a compare, found: {}", rest.trim()));
    }
    let number = || {
        let text = std::str::from_utf8(&right).unwrap_or_default();
        text.parse().map_err(|_| format!("{property}(…) compares with a whole number"))
    };
    let target = match property.trim() {
        "value" | "val" => Target::Value(right),
        "revision" if unit == Unit::Revisions => Target::ModRevision(number()?),
        "create" | "c" | "mod" | "m" if unit == Unit::Revisions => {
            return Err(format!(
                "{property}(…) compares heights, and cannot be used beside revision(…)"
            ));
        }
        "create" | "c" => Target::CreateRevision(number()?),
        "mod" | "m" => Target::ModRevision(number()?),
        "version" | "ver" => Target::Version(number()?),
        other => {
            return Err(format!(
                "expected value, create, mod, version or revision, found: {other}"
            ));
        }
    };
    Ok(Compare { key, relation, target })
}

fn operation(text: &str) -> Result<Operation, String> {
    let (verb, rest) = word(text, &[])?.unwrap_or_default();
    let Arguments { words, options } = Arguments::of(rest)?;
    match (verb.as_slice(), words.as_slice(), options.first()) {
        // Whatever is written to a ledger stays in its history, so an option must not become a key or a value.
        (b"put" | b"del" | b"delete", _, Some(option)) => Err(format!(
            "{} takes no options, found: {}; if this is a key or a value, put it in quotes",
            String::from_utf8_lossy(&verb),
            String::from_utf8_lossy(option)
        )),
        (b"put", [key, value], None) => {
            Ok(Operation::Put { key: key.clone(), value: value.clone() })
        }
        (b"put", _, None) => Err("expected: put KEY VALUE".into()),
        (b"del" | b"delete", [key], None) => Ok(Operation::Delete { key: key.clone() }),
        (b"del" | b"delete", _, None) => {
            Err("expected: del KEY (a range cannot be deleted in one step)".into())
        }
        (b"get", _, _) => get(words, options),
        _ => Err(format!("expected put, get or del, found: {text}")),
    }
}

/// The words that follow an operation's verb.
#[derive(Default)]
struct Arguments {
    words: Vec<Vec<u8>>,
    /// The words that look like options, unless they are in quotes or follow `--`.
    options: Vec<Vec<u8>>,
}

impl Arguments {
    fn of(text: &str) -> Result<Self, String> {
        let (mut arguments, mut separated, mut may_have_option) = (Self::default(), false, true);
        let mut rest = text.trim_start();
        while let Some((found, after)) = word(rest, &[])? {
            let bare = !separated && rest.starts_with('-');
            rest = after.trim_start();
            // `--` is a key or a value, unless an option that it protects follows it.
            let is_dashes = bare && found == b"--";
            // A search that has failed is not repeated for each further `--`.
            if is_dashes && may_have_option {
                may_have_option =
                    rest.split_whitespace().any(|it| looks_like_option(it.as_bytes()));
            }
            if is_dashes && may_have_option {
                separated = true;
            } else if bare && looks_like_option(&found) {
                arguments.options.push(found);
            } else {
                arguments.words.push(found);
            }
        }
        Ok(arguments)
    }
}

fn get(words: Vec<Vec<u8>>, options: Vec<Vec<u8>>) -> Result<Operation, String> {
    const EXPECTED: &str = "expected: get KEY [END | --prefix | --from-key] [--limit=N]";
    let (mut keys, mut prefix, mut from_key, mut limit) = (Vec::new(), false, false, None);
    // A program that quotes every word also quotes the options of `get`, and etcdctl reads them.
    for argument in words.into_iter().chain(options) {
        if argument == b"--prefix" {
            prefix = true;
        } else if argument == b"--from-key" {
            from_key = true;
        } else if let Some(number) = argument.strip_prefix(b"--limit=") {
            let number = std::str::from_utf8(number).ok().and_then(|text| text.parse().ok());
            limit = Some(number.ok_or("--limit= takes a whole number")?);
        } else if argument.starts_with(b"--") {
            return Err(EXPECTED.into());
        } else {
            keys.push(argument);
        }
    }
    match (keys.as_slice(), prefix, from_key) {
        ([key], false, false) if limit.is_none() => Ok(Operation::Get { key: key.clone() }),
        ([key, end], false, false) if end.is_empty() => Ok(Operation::Get { key: key.clone() }),
        ([from, end], false, false) => Ok(range(from, range_end(end.clone()), limit)),
        ([from], true, false) => Ok(range(from, prefix_end(from), limit)),
        ([from], false, true) => Ok(range(from, None, limit)),
        _ => Err(EXPECTED.into()),
    }
}

/// The bound that a typed END stands for. As in etcd, a single zero byte means that the range has no end.
#[doc(hidden)]
pub fn range_end(end: Vec<u8>) -> Option<Vec<u8>> {
    (end != [0]).then_some(end)
}

fn range(from: &[u8], to: Option<Vec<u8>>, limit: Option<u32>) -> Operation {
    Operation::Range {
        from: from.to_vec(),
        to: to.map(serde_bytes::ByteBuf::from),
        limit: limit.unwrap_or(0),
    }
}

/// A word, and what follows it.
type Word<'a> = (Vec<u8>, &'a str);

/// The first word of `text`, which must begin with it, and the text that follows; `None` if `text` is empty. A bare
/// word ends at white space or at one of `stops`.
fn word<'a>(text: &'a str, stops: &[char]) -> Result<Option<Word<'a>>, String> {
    match text.chars().next() {
        None => Ok(None),
        Some('"') => double_quoted(&text[1..]).map(Some),
        Some('\'') => {
            let (inner, rest) = text[1..].split_once('\'').ok_or("a quote is never closed")?;
            Ok(Some((inner.as_bytes().to_vec(), rest)))
        }
        Some(_) => {
            let end = text.find(|c: char| c.is_whitespace() || stops.contains(&c));
            let (inner, rest) = text.split_at(end.unwrap_or(text.len()));
            Ok(Some((inner.as_bytes().to_vec(), rest)))
        }
    }
}

/// Reads up to the closing quote; `text` starts behind the opening one.
fn double_quoted(text: &str) -> Result<Word<'_>, String> {
    let mut escaped = false;
    let end = text.find(|character| {
        let closes = character == '"' && !escaped;
        escaped = character == '\\' && !escaped;
        closes
    });
    let end = end.ok_or("a quote is never closed")?;
    Ok((unescape(&text[..end])?, &text[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, value: &str) -> Operation {
        Operation::Put { key: key.into(), value: value.into() }
    }

    #[test]
    fn the_example_of_etcdctls_manual_is_read() {
        let script = "mod(\"key1\") > \"0\"\n\nput key1 \"overwrote-key1\"\n\n\
                      put key1 \"created-key1\"\nput key2 \"some extra key\"\n\n";
        let transaction = parse(script).unwrap();
        assert_eq!(
            transaction.compares,
            [Compare {
                key: b"key1".to_vec(),
                relation: Relation::Greater,
                target: Target::ModRevision(0)
            }]
        );
        assert_eq!(transaction.then, [put("key1", "overwrote-key1")]);
        let otherwise = [put("key1", "created-key1"), put("key2", "some extra key")];
        assert_eq!(transaction.otherwise, otherwise);
    }

    #[test]
    fn every_property_and_relation_is_read() {
        for (text, relation, target) in [
            ("value(\"k\") = \"v\"", Relation::Equal, Target::Value(b"v".to_vec())),
            ("val(k) != v", Relation::NotEqual, Target::Value(b"v".to_vec())),
            ("create(\"k\")<\"9\"", Relation::Less, Target::CreateRevision(9)),
            ("c ( k ) = 0", Relation::Equal, Target::CreateRevision(0)),
            ("ver('k') > 1", Relation::Greater, Target::Version(1)),
            ("m(\"k\") = \"5\"", Relation::Equal, Target::ModRevision(5)),
        ] {
            let found = parse(text).unwrap().compares;
            assert_eq!(found, [Compare { key: b"k".to_vec(), relation, target }], "{text}");
        }
    }

    #[test]
    fn a_script_that_compares_a_revision_is_a_call() {
        assert_eq!(parse_call("mod(k) = 7\n\nput revision(k) v"), Ok(None));
        let keys = KeyRange::key("k");
        let compare = |relation, target| call::Compare { keys: keys.clone(), relation, target };
        let expected = Txn {
            compares: vec![
                compare(Relation::Greater, call::Target::Version(0)),
                compare(Relation::Equal, call::Target::ModRevision(7)),
            ],
            then: vec![Put::new("k", "v").into(), Delete::new(KeyRange::key("j")).into()],
            otherwise: vec![Range { limit: 2, ..Range::new(KeyRange::prefix("k")) }.into()],
        };
        let script =
            "ver(k) > 0\nrevision(\"k\") = 7\n\nput k v\ndel j\n\nget k --prefix --limit=2";
        assert_eq!(parse_call(script), Ok(Some(expected)));
        let mixed = parse_call("revision(k) = 7\nmod(k) = 3").unwrap_err();
        assert_eq!((mixed.line, mixed.reason.contains("compares heights")), (2, true));
    }

    #[test]
    fn quoted_words_hold_spaces_escapes_and_bytes() {
        let transaction = parse("\nput 'a b' \"line\\n\\x00\\xff \\\"q\\\" é\"\n").unwrap();
        let value = b"line\n\x00\xff \"q\" \xc3\xa9".to_vec();
        assert_eq!(transaction.then, [Operation::Put { key: b"a b".to_vec(), value }]);
    }

    #[test]
    fn reads_take_ranges_prefixes_and_limits() {
        let script = "\nget k\nget a c --limit=2\nget p --prefix\ndel k\n";
        let range = |from: &str, to: &str, limit| Operation::Range {
            from: from.into(),
            to: Some(serde_bytes::ByteBuf::from(to)),
            limit,
        };
        assert_eq!(
            parse(script).unwrap().then,
            [
                Operation::Get { key: b"k".to_vec() },
                range("a", "c", 2),
                range("p", "q", 0),
                Operation::Delete { key: b"k".to_vec() }
            ]
        );
    }

    #[test]
    fn a_script_that_writes_only_if_a_compare_fails_causes_a_warning() {
        let warns = |script: &str| warning(&parse(script).unwrap()).is_some();
        assert!(warns("value(k) = v\n\n\nput k w\n"));
        assert!(warns("value(k) = v\n\n\nget k\ndel k\n"));
        for script in ["value(k) = v\n\nput k w\n", "value(k) = v\n\n\nget k\n", "value(k) = v"] {
            assert!(!warns(script), "{script:?}");
        }
    }

    #[test]
    fn words_are_quoted_and_escaped_as_in_etcdctl() {
        for (line, value) in [
            (r#"put k "a \"b\" \u00e9\101""#, "a \"b\" éA".as_bytes()),
            (r"put k 'a\n'", br"a\n"),
            (r"put k C:\new", br"C:\new"),
            (r#"put k "\\""#, br"\"),
            ("put k -5", b"-5"),
            ("put k --", b"--"),
            ("put k '--ignore-value'", b"--ignore-value"),
            ("put -- k --ignore-value", b"--ignore-value"),
        ] {
            let found = parse(&format!("\n{line}\n")).unwrap().then;
            assert_eq!(
                found,
                [Operation::Put { key: b"k".to_vec(), value: value.to_vec() }],
                "{line}"
            );
        }
    }

    #[test]
    fn a_bad_line_is_named_with_its_number_and_the_reason() {
        for (script, line, reason) in [
            ("mod(k) > x", 1, "whole number"),
            ("lease(k) = 1", 1, "expected value, create, mod, version or revision"),
            ("value(k) ~ v", 1, "expected a compare"),
            ("value(k = v", 1, "expected a compare"),
            ("value(k) = v w", 1, "nothing may follow"),
            ("\n\nfrobnicate k", 3, "expected put, get or del"),
            ("\nput k", 2, "put KEY VALUE"),
            ("\nput \"k v", 2, "never closed"),
            ("\nput k \"\\q\"", 2, "unknown escape"),
            ("\nput k \"\\x9\"", 2, "two hexadecimal digits"),
            ("\ndel a b", 2, "del KEY"),
            ("\nput a --ignore-value", 2, "put takes no options, found: --ignore-value"),
            ("\nput --lease=7 a", 2, "put takes no options"),
            ("\ndel --prefix", 2, "del takes no options"),
            ("\nget a --prefix --from-key", 2, "get KEY"),
            ("value(k)==v", 1, "expected =, !=, < or >"),
            ("value(k) >=\"v\"", 1, "expected =, !=, < or >"),
            ("\nget a --frob", 2, "get KEY"),
            ("\nget a --limit=x", 2, "whole number"),
            ("\n\n\nput a b", 4, "three parts"),
            ("", 1, "the script is empty"),
            ("\n \n\n", 1, "the script is empty"),
            ("\n\nput a b", 1, "remove a blank line"),
        ] {
            let error = parse(script).unwrap_err();
            assert_eq!(error.line, line, "{script:?}: {error}");
            assert!(error.reason.contains(reason), "{script:?}: {error}");
        }
    }

    #[test]
    fn the_end_of_a_range_is_read_as_etcd_reads_it() {
        let read = |line: &str| parse(&format!("\n{line}\n")).unwrap().then.remove(0);
        for line in [r#"get a "\x00""#, "get a --from-key", "get a '--from-key'"] {
            assert_eq!(read(line), range(b"a", None, None), "{line}");
        }
        assert_eq!(read(r#"get a "\x00\x00""#), range(b"a", Some(vec![0, 0]), None));
        assert_eq!(read(r#"get a """#), Operation::Get { key: b"a".to_vec() });
    }
}
