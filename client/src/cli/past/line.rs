//! One change or one row of the past, as commands and routes show it.

use conclave_client_lib::sealing::Protection;
use conclave_client_lib::text::cell;
use conclave_client_lib::{Client, ClientError};
use conclave_crypto::envelope::Envelope;
use conclave_protocol::kv::call::Entry;
use conclave_protocol::past::Change;
use conclave_sheet::DecodedChange;
use serde_json::{Map, Value, json};
use std::ops::Deref;

use super::Zone;
use crate::cli::common::sealed_values;
use crate::cli::copies::copy_source::{CopySource, Inputs};
use crate::cli::copies::provenance::LastWrite;
use crate::cli::copies::spool::{Copied, event_fields};

/// The characters that a table shows of a value, and of a key or a name.
const VALUE_SHOWN_MAX: usize = 60;
const NAME_SHOWN_MAX: usize = 200;

/// The hexadecimal digits that a table shows of a client's key or a proposal's id.
const DIGITS_SHOWN: usize = 12;

/// A change with its value as far as that was decoded and decrypted.
pub(crate) struct ChangeLine {
    pub(crate) change: DecodedChange,
    pub(crate) inputs: Inputs,
}

impl Deref for ChangeLine {
    type Target = DecodedChange;

    fn deref(&self) -> &DecodedChange {
        &self.change
    }
}

/// Chooses the values that a reading decrypts.
#[derive(Clone, Copy)]
pub(crate) enum Opener<'a> {
    /// No replica is asked for the list of seals, so every envelope counts as a sealed value.
    Nothing,
    /// The sealed values that this client can read.
    Values(&'a Client),
    /// Those that a copy's options name. The function tells whether the copy can hold a plaintext.
    Copy(&'a CopySource, fn(&str) -> bool),
}

impl ChangeLine {
    /// The lines of a page. A history and an export have `decodes_events`; a read of rows is exact.
    pub(crate) async fn of(
        changes: Vec<Change>,
        decodes_events: bool,
        opener: Opener<'_>,
    ) -> Result<Vec<Self>, ClientError> {
        let line =
            |it| Self { change: DecodedChange::new(it, decodes_events), inputs: Inputs::default() };
        let mut lines = Vec::from_iter(changes.into_iter().map(line));
        let mut entries =
            Vec::from_iter(lines.iter_mut().map(|it| std::mem::take(&mut it.change.entry)));
        let of_value = |protection| Inputs { protection, ..Inputs::default() };
        let inputs: Vec<_> = match opener {
            Opener::Nothing => {
                let guess = |it: &Entry| Envelope::parse(&it.value).map(|_| Protection::Unreadable);
                entries.iter().map(|it| of_value(guess(it).unwrap_or_default())).collect()
            }
            Opener::Values(client) => {
                let protections =
                    sealed_values::open_values(client, &mut entries, |_| true).await?;
                protections.into_iter().map(of_value).collect()
            }
            Opener::Copy(source, fits) => {
                let written = Vec::from_iter(lines.iter().map(|it| LastWrite::of(it)));
                source.open(&mut entries, &written, fits).await?
            }
        };
        for ((line, entry), inputs) in lines.iter_mut().zip(entries).zip(inputs) {
            (line.change.entry, line.inputs) = (entry, inputs);
        }
        Ok(lines)
    }

    /// The value as text shows it.
    pub(crate) fn visible(&self) -> &[u8] {
        sealed_values::visible(&self.entry.value, self.inputs.protection)
    }

    pub(crate) fn copied(&self) -> Copied<'_> {
        let value = (!self.is_delete()).then_some(&self.entry.value[..]);
        Copied { key: &self.entry.key, value, event: self.event.as_ref(), inputs: &self.inputs }
    }

    /// The whole line as JSON, as a row of a state or as a change.
    pub(crate) fn json(&self, zone: &Zone, is_row: bool) -> Map<String, Value> {
        let Copied { key, value, inputs, .. } = self.copied();
        sealed_values::object(key, value, inputs.protection, self.fields(zone, is_row))
    }

    /// The fields beside key and value. A row has those that `import` knows.
    pub(crate) fn fields(&self, zone: &Zone, is_row: bool) -> Value {
        let (height, version) = (self.place.position.height.0, self.entry.version);
        let written = self.origin.as_ref().map(|origin| {
            let mut fields = Map::new();
            fields.insert("height".into(), height.into());
            fields.insert("index".into(), self.place.position.index.into());
            fields.insert("time".into(), zone.show(origin.time).into());
            fields.insert("timestamp_ms".into(), origin.time.0.into());
            fields.insert("organization".into(), self.organization().into());
            fields.insert("client".into(), origin.signer.to_string().into());
            fields.insert("application".into(), self.application().into());
            fields.extend(self.proposal().map(|it| ("proposal".into(), it.to_string().into())));
            fields
        });
        if is_row {
            let mut fields = json!({"version": version, "mod_revision": height});
            fields["written"] = written.into();
            return fields;
        }
        let mut fields = written.unwrap_or_default();
        fields.insert("change".into(), self.kind().into());
        fields.insert("deleted".into(), self.is_delete().into());
        fields.insert("version".into(), (version > 0).then_some(version).into());
        fields.extend(event_fields(self.event.as_ref()));
        fields.into()
    }

    /// The titles of [`Self::table_row`].
    pub(crate) const TITLES: [&str; 9] = [
        "time",
        "organization",
        "client",
        "application",
        "block",
        "index",
        "key",
        "version",
        "value",
    ];

    /// The line in a table, in which long texts are cut.
    pub(crate) fn table_row(&self, zone: &Zone) -> [String; 9] {
        let [kind, event, version, time, organization, client, application, block, index] =
            self.cells(|it| zone.show(it)).try_into().expect("a history has nine last columns");
        let short = |digits: String| digits.chars().take(DIGITS_SHOWN).collect::<String>();
        let author = self
            .proposal()
            .map_or(organization, |it| format!("proposal {}", short(it.to_string())));
        let mut value = cell(self.visible(), VALUE_SHOWN_MAX);
        if self.event.is_some() {
            value = format!("{} {value}", cell(event.as_bytes(), VALUE_SHOWN_MAX));
        }
        let name = |text: &[u8]| cell(text, NAME_SHOWN_MAX);
        let version = if self.is_delete() { kind } else { version };
        [
            time,
            name(author.as_bytes()),
            short(client),
            application,
            block,
            index,
            name(&self.entry.key),
            version,
            value,
        ]
    }
}
