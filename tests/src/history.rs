//! The histories of real clients, which they write as JSON lines (`conclave bench --history`).

use conclave_client::cli::bench::history::HistoryEntry;
use serde::Deserialize;
use std::fmt;
use std::io::BufRead;

pub use conclave_linearizability::history::{ClientAction, ClientResult, History, Operation};

/// One line of a history file.
#[derive(Deserialize)]
struct HistoryLine {
    client: u32,
    op: String,
    key: String,
    value: Option<String>,
    expected: Option<String>,
    found: Option<String>,
    call_ns: u64,
    return_ns: Option<u64>,
    result: String,
}

impl HistoryLine {
    fn operation(self) -> Result<Operation, String> {
        let bytes = |text: Option<String>| text.map(String::into_bytes);
        let new = || bytes(self.value.clone()).ok_or_else(|| format!("a {} of no value", self.op));
        let result = self.result.as_str();
        let known = |found| if result == "error" { ClientResult::Refused } else { found };
        let (action, found) = match self.op.as_str() {
            "put" => (ClientAction::Put(new()?), ClientResult::Put),
            "get" => (ClientAction::Get, ClientResult::Get(bytes(self.value.clone()))),
            "delete" => (ClientAction::Delete, ClientResult::Delete(result == "ok")),
            "cas" => {
                let action =
                    ClientAction::Swap { expected: bytes(self.expected.clone()), new: new()? };
                let kept = result == "mismatch";
                let found = if kept {
                    ClientResult::Kept(bytes(self.found))
                } else {
                    ClientResult::Swapped
                };
                (action, found)
            }
            other => return Err(format!("no operation is called {other}")),
        };
        Ok(Operation {
            client: u16::try_from(self.client).unwrap_or(u16::MAX),
            key: self.key.into_bytes(),
            action,
            called: self.call_ns,
            returned: self.return_ns.map(|at| (at, known(found))),
        })
    }
}

/// Converts an entry of a real client's history into an operation for the checkers.
///
/// # Errors
/// If the entry is no valid operation; says why.
pub fn recorded(entry: &HistoryEntry) -> Result<Operation, String> {
    let entry = entry.clone();
    let line = HistoryLine {
        client: entry.client,
        op: entry.op.to_owned(),
        key: entry.key,
        value: entry.value,
        expected: entry.expected,
        found: entry.found,
        call_ns: entry.call_ns,
        return_ns: entry.return_ns,
        result: entry.result.to_owned(),
    };
    line.operation()
}

/// Reads a history file.
///
/// # Errors
/// If it cannot be read, or a line is no operation; names the first such line by its number.
pub fn read(lines: impl BufRead) -> Result<Vec<Operation>, String> {
    let mut operations = Vec::new();
    for (index, line) in lines.lines().enumerate() {
        let wrong = |error: &dyn fmt::Display| format!("line {}: {error}", index + 1);
        let line = line.map_err(|error| wrong(&error))?;
        let line: HistoryLine = serde_json::from_str(&line).map_err(|error| wrong(&error))?;
        operations.push(line.operation().map_err(|error| wrong(&error))?);
    }
    Ok(operations)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(op: &str, rest: &str) -> String {
        format!("{{\"client\":1,\"op\":\"{op}\",\"key\":\"k\",\"call_ns\":5,{rest}}}\n")
    }

    fn one(op: &str, rest: &str) -> Operation {
        read(line(op, rest).as_bytes()).expect("a line")[0].clone()
    }

    #[test]
    fn every_kind_of_line_becomes_its_operation() {
        let value = |text: &str| text.as_bytes().to_vec();
        let put = one("put", r#""value":"v","return_ns":9,"result":"ok","height":3"#);
        assert_eq!(
            (put.action, put.returned),
            (ClientAction::Put(value("v")), Some((9, ClientResult::Put)))
        );
        assert_eq!((put.client, put.called, put.key), (1, 5, value("k")));
        let get = one("get", r#""value":null,"return_ns":9,"result":"absent""#);
        assert_eq!(
            (get.action, get.returned),
            (ClientAction::Get, Some((9, ClientResult::Get(None))))
        );
        let delete = one("delete", r#""return_ns":9,"result":"ok""#);
        assert_eq!(delete.returned, Some((9, ClientResult::Delete(true))));
        let swap = r#""value":"n","expected":"o","found":"x","return_ns":9,"result":"mismatch""#;
        let swap = one("cas", swap);
        let action = ClientAction::Swap { expected: Some(value("o")), new: value("n") };
        assert_eq!(swap.action, action);
        assert_eq!(swap.returned, Some((9, ClientResult::Kept(Some(value("x"))))));
        let swapped = one("cas", r#""value":"n","return_ns":9,"result":"ok""#);
        assert_eq!(swapped.returned, Some((9, ClientResult::Swapped)));
    }

    #[test]
    fn an_unknown_outcome_has_no_return_and_a_refused_one_says_so() {
        assert_eq!(one("put", r#""value":"v","result":"unknown""#).returned, None);
        let refused = one("put", r#""value":"v","return_ns":9,"result":"error""#);
        assert_eq!(refused.returned, Some((9, ClientResult::Refused)));
    }

    #[test]
    fn a_line_that_is_no_operation_is_named() {
        let good = line("get", r#""return_ns":9,"result":"absent""#);
        for bad in [
            "{}\n",
            "no json\n",
            &line("push", r#""result":"ok""#),
            &line("put", r#""result":"ok""#),
        ] {
            let error = read(format!("{good}{bad}").as_bytes()).expect_err("a bad line");
            assert!(error.starts_with("line 2: "), "{error}");
        }
    }
}
