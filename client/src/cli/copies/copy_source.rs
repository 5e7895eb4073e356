//! Reads the keys of a copy. Its readers may be other people than the home's, so nothing is decrypted unless the user asks.

use clap::Args;
use conclave_client_lib::internal::Pages;
use conclave_client_lib::sealing::{Protection, Wrapped};
use conclave_client_lib::text::shown;
use conclave_client_lib::{Client, ClientError, ErrorKind};
use conclave_crypto::Digest;
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::kv::call::{Entry, KeyRange, Range, Revision};
use conclave_protocol::sealing::inputs::{envelopes_in, has_opened};
use conclave_sheet::Flaw;
use conclave_sheet::escapes::without_lone_surrogates;
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::BTreeSet;

use super::provenance::{LastWrite, Provenance};
use crate::cli::common::sealed_values;
use crate::cli::output::Failure;

/// The options that say what a copy decrypts.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Decryption {
    /// Decrypts the sealed values that this home can read, and the inputs that lie under their own seal or that an application has stored
    #[arg(long)]
    pub(crate) decrypt: bool,
    /// Decrypts only under the seals that begin with this prefix; a seal's whole prefix also opens its inputs where clients have pasted them; may be repeated
    #[arg(long, value_name = "PREFIX", requires = "decrypt")]
    pub(crate) only_seal: Vec<String>,
}

/// The keys under one prefix.
pub(crate) struct CopySource {
    /// It reads values as the ledger holds them.
    pub(crate) client: Client,
    pub(crate) prefix: Vec<u8>,
    pub(crate) decryption: Decryption,
    opener: Client,
    provenance: Provenance,
    /// The seals from which the copy has a plaintext.
    opened: Mutex<BTreeSet<String>>,
}

/// What decryption has made of a value, and of the sealed inputs in it.
#[derive(Clone, Default)]
pub(crate) struct Inputs {
    /// That of the value itself.
    pub(crate) protection: Protection,
    /// The value as its writer has spelled it, if that had to be rewritten.
    pub(crate) original: Option<String>,
    pub(crate) has_plaintext: bool,
    pub(crate) flaw: Option<Flaw>,
}

impl Decryption {
    /// Words for the rows that have this flaw.
    pub(crate) fn rows_with(&self, flaw: Flaw) -> String {
        let why = match self {
            Self { decrypt: false, .. } => "only a command with --decrypt opens them",
            Self { only_seal, .. } if only_seal.is_empty() => "this home cannot decrypt them",
            Self { .. } => "--only-seal excludes them or this home cannot decrypt them",
        };
        match flaw {
            Flaw::SealedValue => format!("values that stay sealed, since {why}"),
            Flaw::SealedInput => format!("rows with inputs that stay sealed, since {why}"),
            Flaw::PastedInput => "rows with inputs that stay sealed, since a client has pasted them outside their seal and --only-seal does not name it".to_owned(),
            Flaw::UnfitInput => {
                "rows with inputs that stay sealed, since jsonb cannot hold their plaintext"
                    .to_owned()
            }
            Flaw::ReplacedField => "rows in which a field was replaced or left out".to_owned(),
            Flaw::MalformedJson => "values that begin like an object, but are not JSON".to_owned(),
        }
    }
}

impl CopySource {
    pub(crate) fn new(client: &Client, prefix: Vec<u8>, decryption: Decryption) -> Self {
        let (client, opener) = (client.clone().with_envelopes(), client.clone());
        Self {
            client,
            prefix,
            decryption,
            opener,
            provenance: Provenance::default(),
            opened: Mutex::default(),
        }
    }

    /// The client that decrypts all that it can.
    pub(crate) fn opener(&self) -> &Client {
        &self.opener
    }

    /// Refuses to decrypt with a key that cannot be read or under a seal that does not exist, since the copy would have
    /// envelopes in place of its values.
    pub(crate) async fn check_keys(&self) -> Result<(), Failure> {
        let Decryption { decrypt: true, only_seal } = &self.decryption else { return Ok(()) };
        if let Some(why) = self.opener.fault_of_keys().await {
            return Err(Failure::invalid(why));
        }
        for wanted in only_seal {
            // A prefix within a seal would limit nothing, since the writer of an input chooses its label.
            if !self
                .client
                .announced_list()
                .await?
                .prefixes
                .iter()
                .any(|it| it.prefix.starts_with(wanted))
            {
                return Err(Failure::invalid(format!(
                    "no seal begins with {}; --only-seal takes a seal's prefix or its start, and `conclave sealed list` shows them",
                    shown(wanted, 80)
                )));
            }
        }
        Ok(())
    }

    /// Names the seals that were opened so far.
    pub(crate) fn opened_seals(&self) -> Option<String> {
        let names = Vec::from_iter(self.opened.lock().iter().map(|it| shown(it, 200)));
        (!names.is_empty())
            .then(|| format!("the copy has plaintexts from these seals: {}", names.join(", ")))
    }

    /// The digest of the secrets with which it decrypts now; `None` if it does not decrypt.
    pub(crate) async fn secrets(&self) -> Result<Option<Digest>, ClientError> {
        if self.decryption.decrypt {
            self.opener.secrets_digest().await.map(Some)
        } else {
            Ok(None)
        }
    }

    /// The pages at a revision, by default the current one.
    pub(crate) fn pages(&self, revision: Option<Revision>) -> Pages<'_> {
        self.client.pages(PageQuery::first(&Range {
            revision,
            ..Range::new(KeyRange::prefix(&self.prefix[..]))
        }))
    }

    /// Decrypts the values and the inputs in them, as far as the user has asked. `written` has an item for each entry. An input
    /// stays sealed unless its plaintext `fits`.
    pub(crate) async fn open(
        &self,
        entries: &mut [Entry],
        written: &[LastWrite],
        fits: fn(&str) -> bool,
    ) -> Result<Vec<Inputs>, ClientError> {
        assert_eq!(entries.len(), written.len());
        self.provenance.expire();
        let is_wanted = |key: &[u8]| self.decryption.decrypt && self.may_open(key);
        let protections = sealed_values::open_values(&self.opener, entries, is_wanted).await?;
        let mut all = Vec::with_capacity(entries.len());
        for ((entry, written), protection) in entries.iter_mut().zip(written).zip(protections) {
            if protection == Protection::Readable {
                self.note_opened(&entry.key).await?;
            }
            let inputs = if self.decryption.decrypt {
                self.open_inputs(entry, *written, fits).await?
            } else {
                Inputs::default()
            };
            all.push(Inputs { protection, ..inputs });
        }
        Ok(all)
    }

    async fn open_inputs(
        &self,
        Entry { key, value, .. }: &mut Entry,
        written: LastWrite,
        fits: fn(&str) -> bool,
    ) -> Result<Inputs, ClientError> {
        let json = str::from_utf8(value).map(without_lone_surrogates).unwrap_or_default();
        let envelopes = envelopes_in(json.as_bytes());
        // Opening also removes a plaintext that the writer has made up.
        let has_claim = has_opened(&json);
        if envelopes.is_empty() && !has_claim {
            return Ok(Inputs::default());
        }
        let belonging = self.provenance.belonging(&self.client, (key, written), &envelopes).await?;
        let seals = self.client.announced_list().await?;
        let (mut labels, mut is_unfit, mut is_pasted) = (Vec::new(), false, false);
        let is_wanted = |envelope: &Wrapped, plaintext: &str| {
            let label = envelope.prefix.as_bytes();
            let is_named =
                seals.over(label).is_some_and(|it| self.decryption.only_seal.contains(&it.prefix));
            let belongs = is_named || belonging.includes(envelope);
            is_pasted |= self.may_open(label) && !belongs;
            let (is_allowed, fits) = (self.may_open(label) && belongs, fits(plaintext));
            is_unfit |= is_allowed && !fits;
            labels.extend((is_allowed && fits).then(|| envelope.prefix.clone()));
            is_allowed && fits
        };
        let opened = match self.opener.open_json_if(&json, is_wanted).await {
            Err(error) if error.kind() == ErrorKind::Invalid => return Ok(Inputs::default()),
            opened => opened?,
        };
        let flaws = [
            is_unfit.then_some(Flaw::UnfitInput),
            (has_claim || matches!(json, Cow::Owned(_))).then_some(Flaw::ReplacedField),
            is_pasted.then_some(Flaw::PastedInput),
            (labels.len() < envelopes.len()).then_some(Flaw::SealedInput),
        ];
        let original = String::from_utf8(std::mem::replace(value, opened.into_bytes())).ok();
        let original = original.filter(|it| it.as_bytes() != *value);
        for label in &labels {
            self.note_opened(label.as_bytes()).await?;
        }
        Ok(Inputs {
            original,
            has_plaintext: !labels.is_empty(),
            flaw: flaws.into_iter().flatten().next(),
            ..Inputs::default()
        })
    }

    fn may_open(&self, key: &[u8]) -> bool {
        let wanted = &self.decryption.only_seal;
        wanted.is_empty() || wanted.iter().any(|it| key.starts_with(it.as_bytes()))
    }

    async fn note_opened(&self, key: &[u8]) -> Result<(), ClientError> {
        if !self.opened.lock().iter().any(|seal| key.starts_with(seal.as_bytes())) {
            let seals = self.client.announced_list().await?;
            self.opened.lock().extend(seals.over(key).map(|it| it.prefix.clone()));
        }
        Ok(())
    }
}
