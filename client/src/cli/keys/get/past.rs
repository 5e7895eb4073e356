//! `conclave get --at`.

use conclave_client_lib::sealing::Protection;
use conclave_config::ExitCode;
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::past::Selection;
use serde_json::{Map, Value, json};

use super::{Get, START_JSON, without_value};
use crate::cli::common::{Common, found_json, write_value};
use crate::cli::copies::copy_source::{CopySource, Decryption};
use crate::cli::output::{Failure, Format, json_line};
use crate::cli::past::{ChangeLine, Opener, Reader, SelectionLines, SpooledText, When};

impl Get {
    /// Prints a key, or the keys from it up to the end of `range`, and returns their number.
    pub(super) async fn read_past(
        &self,
        common: &Common,
        at: When,
        key: &[u8],
        range: Option<Option<Vec<u8>>>,
    ) -> Result<usize, Failure> {
        let (format, is_range) = (common.format(Format::Simple), range.is_some());
        let keys =
            range.map_or_else(|| KeyRange::key(key), |to| KeyRange { from: key.to_vec(), to });
        self.past
            .read(common, self.observer, &Decryption::default(), async |reader, source| {
                let selection = reader.rows(keys, at).await?;
                self.print_past(reader, &selection, source, format, is_range).await
            })
            .await
    }

    async fn print_past(
        &self,
        reader: &mut Reader,
        selection: &Selection,
        source: Option<&CopySource>,
        format: Format,
        is_range: bool,
    ) -> Result<usize, Failure> {
        let columns = ChangeLine::TITLES.len() - usize::from(self.keys_only);
        let is_table = format == Format::Table && !self.count_only && self.out.is_none();
        let mut text =
            SpooledText::new(if is_table { &ChangeLine::TITLES[..columns] } else { &[] })?;
        let opener = match source {
            None => Opener::Nothing,
            // This source decrypts nothing, and so asks for no passphrase.
            Some(source) if self.keys_only || self.count_only => Opener::Copy(source, |_| true),
            Some(source) => Opener::Values(source.opener()),
        };
        let mut lines = SelectionLines::new(reader, selection, self.limit(), opener);
        let (mut single, mut separator) = (None, START_JSON);
        while let Some(page) = lines.next(reader).await? {
            for line in page.into_iter().filter(|_| !self.count_only) {
                match format {
                    Format::Table if is_table => {
                        text.row(&line.table_row(&reader.zone)[..columns])?
                    }
                    Format::Simple if self.print_value_only && !is_range => {
                        text.text(&[&line.entry.value[..], b"\n"].concat())?
                    }
                    Format::Simple => text.text(&self.lines_of(&line.entry.key, line.visible()))?,
                    Format::Json if is_range => {
                        text.text(std::mem::replace(&mut separator, b","))?;
                        text.text(
                            Value::from(self.past_json(&line, reader)).to_string().as_bytes(),
                        )?;
                    }
                    Format::Json | Format::Table => {}
                }
                single = (!is_range).then_some(line);
            }
        }
        // A script must not take an envelope for the value.
        if let Some(line) = single
            .as_ref()
            .filter(|it| it.inputs.protection == Protection::Unreadable && !self.keys_only)
        {
            let why = "the value is sealed, and only a running cluster has its secrets; use `export --decrypt`";
            source
                .ok_or_else(|| Failure::new(ExitCode::Error, why))?
                .opener()
                .open(&line.entry.key, &line.entry.value)
                .await?;
        }
        let count = usize::try_from(lines.count).unwrap_or(usize::MAX);
        if let Some(path) = &self.out {
            if let Some(ChangeLine { change, inputs }) = single {
                write_value(path, change.entry.value, inputs.protection).await?;
            }
            return Ok(count);
        }
        let (height, mark, more) = (selection.height().0, reader.mark(), lines.more);
        match format {
            Format::Json if self.count_only => {
                text.text(&json_line(&json!({"count": count, "more": false, "height": height, "mark": mark.to_string()})))?;
            }
            Format::Json if is_range => {
                text.text(if count == 0 { START_JSON } else { b"" })?;
                text.text(format!("],\"count\":{count},\"more\":{more},\"height\":{height},\"mark\":\"{mark}\"}}\n").as_bytes())?;
            }
            Format::Json => {
                let mut object = single.map_or_else(
                    || found_json(&selection.keys().from, None),
                    |it| self.past_json(&it, reader),
                );
                object.insert("found".into(), (count > 0).into());
                object.insert("height".into(), height.into());
                text.text(&json_line(&object.into()))?;
            }
            _ if self.count_only => text.text(format!("{count}\n").as_bytes())?,
            Format::Simple | Format::Table => {}
        }
        text.print().await.map(|()| count)
    }

    fn past_json(&self, line: &ChangeLine, reader: &Reader) -> Map<String, Value> {
        let mut object = line.json(&reader.zone, true);
        object.extend(line.entry.lease.map(|it| ("lease".to_owned(), it.to_string().into())));
        if self.keys_only {
            without_value(&mut object);
        }
        object
    }
}
