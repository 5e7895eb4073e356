//! Opens the sealed values of an extract for its reader, who gets no key.

use conclave_client_lib::text::shown;
use conclave_client_lib::{Client, ErrorKind};
use conclave_crypto::envelope::Opening;
use conclave_protocol::past::Change;
use conclave_protocol::receipt::extract::RowOpening;
use conclave_protocol::sealing::inputs::{envelopes_at, value_of};
use conclave_sheet::DecodedChange;
use conclave_sheet::escapes::without_lone_surrogates;
use std::collections::BTreeSet;

use crate::cli::common::disclosing::Labels;
use crate::cli::copies::provenance::{LastWrite, Provenance};
use crate::cli::output::Failure;

/// Makes the openings of one page after the other.
pub(super) struct Discloser<'a> {
    client: &'a Client,
    /// Without a label no input is opened, since a row may have the bids of several rivals.
    labels: Labels,
    provenance: Provenance,
    /// The seals from which a plaintext was disclosed.
    seals: BTreeSet<String>,
    has_input: bool,
}

impl<'a> Discloser<'a> {
    pub(super) async fn new(client: &'a Client, labels: Labels) -> Result<Self, Failure> {
        if let Some(why) = client.fault_of_keys().await {
            return Err(Failure::invalid(why));
        }
        Ok(Self {
            client,
            labels,
            provenance: Provenance::default(),
            seals: BTreeSet::new(),
            has_input: false,
        })
    }

    /// The openings of all that is chosen among these changes, as far as this home can decrypt it.
    pub(super) async fn openings(
        &mut self,
        changes: Vec<Change>,
    ) -> Result<Vec<RowOpening>, Failure> {
        let mut openings = Vec::new();
        for (row, change) in (0..).zip(changes) {
            let mut push = |labels, Opening { blinding, value, .. }| {
                openings.push(RowOpening { row, labels, blinding, value })
            };
            let mut change = DecodedChange::new(change, true);
            let whole = match self.client.open(&change.entry.key, &change.entry.value).await {
                Err(error) if error.kind() == ErrorKind::Sealed => None,
                opened => opened?,
            };
            if let Some(opening) = whole {
                self.note_seal(&change.entry.key).await?;
                change.entry.value.clone_from(&opening.value);
                push(None, opening);
            }
            let json = str::from_utf8(&change.entry.value).ok().filter(|_| self.labels.are_given());
            let json = json.map(without_lone_surrogates).unwrap_or_default();
            let chosen = envelopes_at(json.as_bytes(), &|_| true)
                .into_iter()
                .filter(|(path, it)| self.labels.fit(path, it));
            let chosen = Vec::from_iter(chosen.map(|(_, it)| it));
            let written = (&change.entry.key[..], LastWrite::of(&change));
            let belonging = self.provenance.belonging(self.client, written, &chosen).await?;
            for input in chosen.into_iter().filter(|it| belonging.includes(it)) {
                let opening = self.client.open_wrapped(&input).await?;
                if let Some(opening) = opening.filter(|it| value_of(it).is_some()) {
                    self.note_seal(input.prefix.as_bytes()).await?;
                    self.has_input = true;
                    push(Some((input.by, input.about)), opening);
                }
            }
        }
        Ok(openings)
    }

    /// Names the seals that were opened.
    pub(super) fn opened_seals(&self) -> Option<String> {
        let names = Vec::from_iter(self.seals.iter().map(|it| shown(it, 200)));
        (!names.is_empty())
            .then(|| format!("the extract has plaintexts from these seals: {}", names.join(", ")))
    }

    /// Says so if the options have opened nothing, as after a typo.
    pub(super) fn warning(&self) -> Option<String> {
        let why = if self.labels.are_given() && !self.has_input {
            "no secret field that this home can decrypt has those labels, so none is disclosed"
        } else if self.seals.is_empty() {
            "nothing is disclosed; secret fields open only as --by, --about or --field chooses them"
        } else {
            return None;
        };
        Some(why.to_owned())
    }

    async fn note_seal(&mut self, key: &[u8]) -> Result<(), Failure> {
        if !self.seals.iter().any(|seal| key.starts_with(seal.as_bytes())) {
            self.seals
                .extend(self.client.announced_list().await?.over(key).map(|it| it.prefix.clone()));
        }
        Ok(())
    }
}
