//! Opens the sealed values of an extract for its reader, who gets no key.

use conclave_client_lib::text::shown;
use conclave_client_lib::{Client, ErrorKind};
use conclave_crypto::envelope::Opening;
use conclave_protocol::past::Change;
use conclave_protocol::receipt::extract::RowOpening;
use conclave_protocol::sealing::inputs::{Wrapped, envelopes_at, value_of};
use conclave_sheet::DecodedChange;
use conclave_sheet::escapes::without_lone_surrogates;
use std::collections::{BTreeMap, BTreeSet};

use crate::cli::common::disclosing::Labels;
use crate::cli::copies::destination::keyless;
use crate::cli::copies::provenance::{LastWrite, Provenance};
use crate::cli::output::Failure;

/// An opening, with the maker and the subject if it is that of a secret field.
type Labelled = (Option<(String, String)>, Opening);

/// Makes the openings of one page after the other.
///
/// Without labels it opens the values that are sealed as a whole, and with labels only the secret fields that have them. It never
/// opens both, since a rival's sealed value has no label by which the user could leave it out.
pub(super) struct Discloser<'a> {
    client: &'a Client,
    labels: Labels,
    provenance: Provenance,
    /// The seals from which a plaintext was disclosed.
    seals: BTreeSet<String>,
    /// The maker of the fields that were disclosed about each subject.
    makers: BTreeMap<String, String>,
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
            makers: BTreeMap::new(),
        })
    }

    /// The openings of all that is chosen among these changes, as far as this home can decrypt it.
    pub(super) async fn openings(
        &mut self,
        changes: Vec<Change>,
    ) -> Result<Vec<RowOpening>, Failure> {
        let mut openings = Vec::new();
        for (row, change) in (0..).zip(changes) {
            let change = DecodedChange::new(change, true);
            let opened = if self.labels.are_given() {
                self.fields(&change).await?
            } else {
                self.whole(&change).await?
            };
            openings.extend(opened.into_iter().map(|(labels, Opening { blinding, value, .. })| {
                RowOpening { row, labels, blinding, value }
            }));
        }
        Ok(openings)
    }

    /// Names the seals that were opened. Fails if none was although something `stays_sealed`, as after a typo.
    pub(super) fn finish(self, stays_sealed: bool) -> Result<Option<String>, Failure> {
        let names = Vec::from_iter(self.seals.iter().map(|it| shown(it, 200)));
        if !names.is_empty() || !stays_sealed {
            return Ok((!names.is_empty()).then(|| {
                format!("the extract has plaintexts from these seals: {}", names.join(", "))
            }));
        }
        Err(if !self.client.has_encryption_key() {
            keyless("--disclose")
        } else if self.labels.are_given() {
            Failure::invalid(
                "no secret field that this home can decrypt has those labels, so there is nothing to disclose; values that are sealed as a whole open only without --by, --about and --field",
            )
        } else {
            Failure::invalid(
                "no value here is sealed as a whole for this home, so there is nothing to disclose; choose secret fields with --by, --about or --field",
            )
        })
    }

    async fn whole(
        &mut self,
        DecodedChange { entry, .. }: &DecodedChange,
    ) -> Result<Vec<Labelled>, Failure> {
        let opening = match self.client.open(&entry.key, &entry.value).await {
            Err(error) if error.kind() == ErrorKind::Sealed => None,
            opened => opened?,
        };
        let Some(opening) = opening else { return Ok(Vec::new()) };
        self.note_seal(&entry.key).await.map(|()| vec![(None, opening)])
    }

    async fn fields(&mut self, change: &DecodedChange) -> Result<Vec<Labelled>, Failure> {
        let json =
            str::from_utf8(&change.entry.value).map(without_lone_surrogates).unwrap_or_default();
        let all = envelopes_at(json.as_bytes(), &|_| true).into_iter();
        let chosen =
            Vec::from_iter(all.filter(|(path, it)| self.labels.fit(path, it)).map(|(_, it)| it));
        let written = (&change.entry.key[..], LastWrite::of(change));
        let (belonging, mut opened) =
            (self.provenance.belonging(self.client, written, &chosen).await?, Vec::new());
        for input in chosen.into_iter().filter(|it| belonging.includes(it)) {
            let opening = self.client.open_wrapped(&input).await?;
            if let Some(opening) = opening.filter(|it| value_of(it).is_some()) {
                self.refuse_rival(&input)?;
                self.note_seal(input.prefix.as_bytes()).await?;
                opened.push((Some((input.by, input.about)), opening));
            }
        }
        Ok(opened)
    }

    /// Two organizations that send a secret about one subject may be bidding against each other.
    fn refuse_rival(&mut self, Wrapped { by, about, .. }: &Wrapped) -> Result<(), Failure> {
        let first = self.makers.entry(about.clone()).or_insert_with(|| by.clone());
        if first == by {
            return Ok(());
        }
        let [about, first, by] = [about, first, by].map(|it| shown(it, 80));
        Err(Failure::invalid(format!(
            "those labels would disclose the secrets of both {first} and {by} about {about}; choose one of them with --by"
        )))
    }

    async fn note_seal(&mut self, key: &[u8]) -> Result<(), Failure> {
        if !self.seals.iter().any(|seal| key.starts_with(seal.as_bytes())) {
            self.seals
                .extend(self.client.announced_list().await?.over(key).map(|it| it.prefix.clone()));
        }
        Ok(())
    }
}
