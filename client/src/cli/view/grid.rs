//! Lays out rows for the console's grid, in which the fields of JSON objects are columns.

use conclave_client_lib::sealing::Wrapped;
use conclave_client_lib::text::printable_start;
use conclave_consensus::clients::json_fields::of_object;
use conclave_consensus::clients::sealing::inputs::OPENED;
use conclave_records::sheet::{self, Columns};
use data_encoding::HEXLOWER;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::ledger::id;

const CHARACTERS_SHOWN: usize = 200;

/// Deeper envelopes stay as they are, because each level reads its text once more.
const DEPTH_MAX: usize = 16;

/// The rows under one prefix.
#[derive(Default)]
pub(super) struct Grid {
    columns: Columns,
    rows: Vec<Value>,
}

impl Grid {
    /// Appends a row, and returns it. Only a row that `has_plaintext` is free of plaintexts that its writer has made up.
    pub(super) fn push(
        &mut self,
        prefix: &[u8],
        (key, value): (&[u8], &[u8]),
        has_plaintext: bool,
    ) -> &mut Value {
        let name = shown(&sheet::text(key.strip_prefix(prefix).unwrap_or(key)));
        let mut row = json!({"id": id(key), "key": key, "name": name, "cells": []});
        match str::from_utf8(value).ok().filter(|it| !it.contains('\0')) {
            Some(text) => {
                let json = serde_json::from_str(text).ok().filter(|_| text.contains("\"sealed\""));
                let folded = json.map(|json| folded(json, has_plaintext, DEPTH_MAX));
                let cells = self.columns.cells(folded.as_deref().unwrap_or(text).as_bytes());
                row["cells"] = cells.iter().map(|it| shown(it)).collect();
            }
            None => row["binary"] = json!({"bytes": value.len(), "sha256": sha256(value)}),
        }
        self.rows.push(row);
        self.rows.last_mut().expect("it was just pushed")
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn into_json(self) -> Value {
        json!({"columns": Vec::from_iter(self.columns.names().iter().map(|it| shown(it))), "rows": self.rows})
    }
}

pub(super) fn sha256(value: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(value))
}

fn shown(text: &str) -> String {
    printable_start(text, CHARACTERS_SHOWN)
}

/// The same JSON with one string in place of each envelope, so that this takes one column.
fn folded(json: &RawValue, has_plaintext: bool, depth: usize) -> String {
    let Some(depth) = depth.checked_sub(1) else { return json.get().to_owned() };
    if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(json.get()) {
        return format!(
            "[{}]",
            Vec::from_iter(items.into_iter().map(|it| folded(it, has_plaintext, depth))).join(",")
        );
    }
    let Ok(fields) = of_object(json) else { return json.get().to_owned() };
    let object = |text: &dyn Fn(&str, &RawValue) -> Option<String>| {
        let fields = fields
            .iter()
            .filter_map(|(name, field)| Some(format!("{}:{}", json!(name), text(name, field)?)));
        format!("{{{}}}", Vec::from_iter(fields).join(","))
    };
    let closed = object(&|name, field| (name != OPENED).then(|| field.get().to_owned()));
    let Ok(Wrapped { prefix, .. }) = serde_json::from_str(&closed) else {
        return object(&|_, field| Some(folded(field, has_plaintext, depth)));
    };
    let plaintext = fields.iter().find(|(name, _)| name == OPENED && has_plaintext);
    json!(
        plaintext.map_or_else(
            || format!("(sealed under {prefix})"),
            |(_, it)| format!("{it} (decrypted)")
        )
    )
    .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_takes_one_column_and_shows_no_plaintext_that_its_writer_has_made_up() {
        let value = br#"{"n":1.10,"bid":{"rate":{"prefix":"a/b/","by":"a","about":"7","sealed":"00","$opened":{"bp":150}}}}"#;
        for (has_plaintext, cell) in
            [(false, "(sealed under a/b/)"), (true, r#"{"bp":150} (decrypted)"#)]
        {
            let mut grid = Grid::default();
            assert_eq!(
                grid.push(b"t/", (b"t/7", value), has_plaintext)["cells"],
                json!(["1.10", cell])
            );
            assert_eq!(grid.into_json()["columns"], json!(["n", "bid.rate"]));
        }
    }
}
