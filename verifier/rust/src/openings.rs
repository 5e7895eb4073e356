//! Puts the disclosed values of an extract into their rows.

use conclave_config::date;
use conclave_crypto::envelope::{Envelope, Opening};
use conclave_protocol::receipt::extract::RowOpening;
use conclave_protocol::sealing::inputs::{OPENED, Wrapped, has_opened, open_all, value_of};
use conclave_sheet::escapes::without_lone_surrogates;
use conclave_sheet::{DecodedChange, Flaw, HIDDEN, Sheet, SheetRow};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::io;

/// A row or a change of an extract, with the plaintexts that the extract discloses.
#[derive(Debug)]
pub struct ExtractRow {
    change: DecodedChange,
    flaw: Option<Flaw>,
    /// The number of its envelopes that are opened.
    pub(crate) disclosed: u64,
    /// The number of those that stay sealed.
    pub(crate) sealed: u64,
}

impl ExtractRow {
    /// `None` unless each opening fits an envelope of the row. That of the whole value comes first.
    pub(crate) fn open(change: DecodedChange, mut openings: &[RowOpening]) -> Option<Self> {
        let mut row = Self { change, flaw: None, disclosed: 0, sealed: 0 };
        let entry = &mut row.change.entry;
        if let Some(Envelope { commitment, .. }) = Envelope::parse(&entry.value) {
            if let Some((whole, inputs)) =
                openings.split_first().filter(|(it, _)| it.labels.is_none())
            {
                let opening = Opening::new(whole.blinding, whole.value.clone());
                (opening.commitment(&entry.key) == commitment).then_some(())?;
                (entry.value, row.disclosed, openings) = (opening.value, 1, inputs);
            } else {
                (entry.value, row.sealed, row.flaw) = (HIDDEN.into(), 1, Some(Flaw::SealedValue));
            }
        }
        row.open_inputs(openings).map(|()| row)
    }

    /// Its value; `None` for a delete.
    pub fn value(&self) -> Option<&[u8]> {
        (!self.change.is_delete()).then_some(&self.change.entry.value)
    }

    /// Its key.
    pub fn key(&self) -> &[u8] {
        &self.change.entry.key
    }

    /// Whether it is the put that has created its key.
    pub fn is_first_version(&self) -> bool {
        self.change.entry.version == 1
    }

    /// Appends it to a sheet of its extract. Times are in UTC.
    pub fn push_to(&self, sheet: &mut Sheet) -> io::Result<()> {
        let (key, value) = (&self.change.entry.key[..], self.value());
        let flaw = self.flaw.or_else(|| value.and_then(Flaw::of_value));
        let event = self.change.event.as_ref().map(|(_, kind)| &kind[..]);
        sheet.push(
            SheetRow { key, value, event, is_decrypted: self.disclosed > 0, flaw },
            self.change.cells(date),
        )
    }

    fn open_inputs(&mut self, openings: &[RowOpening]) -> Option<()> {
        // Each opening is for the next envelope that it fits.
        let mut plaintexts = VecDeque::new();
        for RowOpening { labels, blinding, value, .. } in openings {
            let ((by, about), opening) = (labels.as_ref()?, Opening::new(*blinding, value.clone()));
            plaintexts.push_back((
                (by, about, Some(opening.call_commitment(by, about))),
                value_of(&opening)?,
            ));
        }
        // Most values have no envelope, and need not be parsed.
        let may_have = |json: &&str| ["sealed", OPENED, "\\u"].iter().any(|it| json.contains(it));
        let json = str::from_utf8(&self.change.entry.value).ok().filter(may_have);
        let json = json.map(without_lone_surrogates).unwrap_or_default();
        let (mut disclosed, mut sealed) = (0, 0);
        let mut open = |it: &Wrapped| {
            let commitment = it.bytes().and_then(|bytes| Some(Envelope::parse(&bytes)?.commitment));
            let found =
                plaintexts.pop_front_if(|(opens, _)| *opens == (&it.by, &it.about, commitment));
            *(if found.is_some() { &mut disclosed } else { &mut sealed }) += 1;
            found.map(|(_, plaintext)| plaintext)
        };
        if let Some(Ok(opened)) = (!json.is_empty()).then(|| open_all(&json, &mut open)) {
            // A plaintext that the writer has made up must not pass for a disclosed one.
            let has_claim = has_opened(&json);
            if has_claim || (disclosed > 0 && matches!(json, Cow::Owned(_))) {
                self.flaw = Some(Flaw::ReplacedField);
            }
            if has_claim || disclosed > 0 {
                self.change.entry.value = opened.into_bytes();
            }
        }
        (self.disclosed, self.sealed) = (self.disclosed + disclosed, self.sealed + sealed);
        plaintexts.is_empty().then_some(())
    }
}
