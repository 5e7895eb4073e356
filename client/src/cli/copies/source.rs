//! Reads the keys of a copy. Its readers may be other people than the home's, so nothing is decrypted unless the user asks.

use clap::Args;
use conclave_client_lib::client::Client;
use conclave_client_lib::listing::Pages;
use conclave_client_lib::sealing::Wrapped;
use conclave_client_lib::text::shown;
use conclave_client_lib::{ClientError, ErrorKind};
use conclave_consensus::clients::frames::page_wire::PageQuery;
use conclave_consensus::clients::sealing::inputs::{envelopes_in, has_opened};
use conclave_consensus::execution::kv::call::{Entry, KeyRange, Range, Revision};
use conclave_crypto::Digest;
use conclave_crypto::envelope::is_marked;
use conclave_records::jsonb::without_lone_surrogates;
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::BTreeSet;

use super::flaw::Flaw;
use crate::cli::output::Failure;

/// The options that say what a copy decrypts.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Decryption {
    /// Decrypts the sealed values and inputs that this home can read, and names their seals
    #[arg(long)]
    pub(crate) decrypt: bool,
    /// Decrypts only under the seals that begin with this prefix; may be repeated
    #[arg(long, value_name = "PREFIX", requires = "decrypt")]
    pub(crate) only_seal: Vec<String>,
}

/// The keys under one prefix.
pub(crate) struct Source {
    /// It reads values as the ledger holds them.
    pub(crate) client: Client,
    pub(crate) prefix: Vec<u8>,
    pub(crate) decryption: Decryption,
    opener: Client,
    /// The seals from which the copy has a plaintext.
    opened: Mutex<BTreeSet<String>>,
}

/// What decryption has made of the sealed inputs in a value.
#[derive(Clone, Default)]
pub(crate) struct Inputs {
    /// The value as its writer has spelled it, if that had to be rewritten.
    pub(crate) original: Option<String>,
    pub(crate) has_plaintext: bool,
    pub(crate) flaw: Option<Flaw>,
}

impl Decryption {
    /// Words for the rows that have this flaw.
    pub(crate) fn rows_with(&self, flaw: Flaw) -> String {
        let why = match self {
            Self { decrypt: false, .. } => "--decrypt was not given",
            Self { only_seal, .. } if only_seal.is_empty() => "this home cannot decrypt them",
            Self { .. } => "--only-seal excludes them or this home cannot decrypt them",
        };
        match flaw {
            Flaw::SealedValue => format!("values that stay sealed, since {why}"),
            Flaw::SealedInput => format!("rows with inputs that stay sealed, since {why}"),
            Flaw::UnfitInput => {
                "rows with inputs that stay sealed, since jsonb cannot hold their plaintext"
                    .to_owned()
            }
            Flaw::ReplacedField => "rows in which a field was replaced or left out".to_owned(),
            Flaw::MalformedJson => "values that begin like an object, but are not JSON".to_owned(),
        }
    }
}

impl Source {
    pub(crate) fn new(client: &Client, prefix: Vec<u8>, decryption: Decryption) -> Self {
        let (client, opener) = (client.clone().with_envelopes(), client.clone());
        Self { client, prefix, decryption, opener, opened: Mutex::default() }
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

    /// Names the seals that were opened so far. A partner may have planted an envelope of a seal that it cannot read itself.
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

    /// Decrypts the values and the inputs in them, as far as the user has asked. An input stays sealed unless its plaintext `fits`.
    pub(crate) async fn open(
        &self,
        entries: &mut [Entry],
        fits: fn(&str) -> bool,
    ) -> Result<Vec<Inputs>, ClientError> {
        let mut inputs = vec![Inputs::default(); entries.len()];
        if !self.decryption.decrypt {
            return Ok(inputs);
        }
        let is_wanted = |it: &&mut Entry| is_marked(&it.value) && self.may_open(&it.key);
        let mut sealed = Vec::from_iter(entries.iter_mut().filter(is_wanted));
        let mut opened = Vec::from_iter(sealed.iter().map(|it| Entry::clone(it)));
        self.opener.open_values(&mut opened[..]).await?;
        for (entry, opened) in sealed.iter_mut().zip(opened).filter(|(_, it)| !is_marked(&it.value))
        {
            self.note_opened(&opened.key).await?;
            **entry = opened;
        }
        for (entry, inputs) in entries.iter_mut().zip(&mut inputs) {
            *inputs = self.open_inputs(&mut entry.value, fits).await?;
        }
        Ok(inputs)
    }

    async fn open_inputs(
        &self,
        value: &mut Vec<u8>,
        fits: fn(&str) -> bool,
    ) -> Result<Inputs, ClientError> {
        let json = str::from_utf8(value).map(without_lone_surrogates).unwrap_or_default();
        let count = envelopes_in(json.as_bytes()).len();
        // Opening also removes a plaintext that the writer has made up.
        let has_claim = has_opened(&json);
        if count == 0 && !has_claim {
            return Ok(Inputs::default());
        }
        let (mut labels, mut is_unfit) = (Vec::new(), false);
        let is_wanted = |envelope: &Wrapped, plaintext: &str| {
            let (is_allowed, fits) = (self.may_open(envelope.prefix.as_bytes()), fits(plaintext));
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
            (labels.len() < count).then_some(Flaw::SealedInput),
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
