//! Lays out rows for the console's grid, in which the fields of JSON objects are columns.

use conclave_client_lib::sealing::Wrapped;
use conclave_client_lib::text::printable_start;
use conclave_protocol::json_fields::of_object;
use conclave_protocol::sealing::inputs::OPENED;
use conclave_sheet::{self as sheet, ColumnChoice};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::ledger::id;
use super::values::{as_text, binary_json};

const CHARACTERS_SHOWN: usize = 200;

/// Deeper envelopes stay as they are, because each level reads its text once more.
const DEPTH_MAX: usize = 16;

/// The rows under one prefix.
#[derive(Default)]
pub(super) struct Grid {
    /// The text of each row that has one. Its cells depend on all the others.
    texts: Vec<(usize, String)>,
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
        match as_text(value) {
            Some(text) => {
                let json = serde_json::from_str(text).ok().filter(|_| text.contains("\"sealed\""));
                let folded = json.map(|json| folded(json, has_plaintext, DEPTH_MAX));
                self.texts.push((self.rows.len(), folded.unwrap_or_else(|| text.to_owned())));
            }
            None => row["binary"] = binary_json(value),
        }
        self.rows.push(row);
        self.rows.last_mut().expect("it was just pushed")
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn into_json(mut self) -> Value {
        let mut choice = ColumnChoice::default();
        self.texts.iter().for_each(|(_, text)| choice.add(text.as_bytes()));
        let mut columns = choice.columns();
        for (at, text) in &self.texts {
            self.rows[*at]["cells"] =
                columns.cells(text.as_bytes()).iter().map(|it| shown(it)).collect();
        }
        json!({"columns": Vec::from_iter(columns.names().iter().map(|it| shown(it))), "rows": self.rows})
    }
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
            grid.push(b"t/", (b"t/7", value), has_plaintext);
            let grid = grid.into_json();
            assert_eq!(grid["rows"][0]["cells"], json!(["1.10", cell]));
            assert_eq!(grid["columns"], json!(["n", "bid.rate"]));
        }
    }

    #[test]
    fn a_wide_row_takes_no_column_from_the_others() {
        let wide = Value::from_iter((0..sheet::COLUMNS_MAX).map(|it| (it.to_string(), it)));
        let mut grid = Grid::default();
        grid.push(b"t/", (b"t/0", wide.to_string().as_bytes()), false);
        grid.push(b"t/", (b"t/1", br#"{"refund":1}"#), false);
        assert_eq!(grid.into_json()["columns"], json!(["value", "refund"]));
    }
}
