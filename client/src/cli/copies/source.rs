//! Reads the keys of a copy. Its readers may be other people than the home's, so nothing is decrypted unless the user asks.

use conclave_client_lib::client::Client;
use conclave_client_lib::listing::Pages;
use conclave_client_lib::{ClientError, ErrorKind};
use conclave_consensus::clients::frames::page_wire::PageQuery;
use conclave_consensus::clients::sealing::inputs::{envelopes_in, has_opened};
use conclave_consensus::execution::kv::call::{KeyRange, Range, Revision};

use crate::cli::output::Failure;

/// The keys under one prefix.
pub(crate) struct Source {
    pub(crate) client: Client,
    pub(crate) prefix: Vec<u8>,
    pub(crate) decrypts: bool,
}

impl Source {
    pub(crate) fn new(client: &Client, prefix: Vec<u8>, decrypts: bool) -> Self {
        let client = if decrypts { client.clone() } else { client.clone().with_envelopes() };
        Self { client, prefix, decrypts }
    }

    /// Refuses to decrypt with a key that cannot be read, since the copy would have envelopes in place of its values.
    pub(super) async fn check_keys(&self) -> Result<(), Failure> {
        let fault = if self.decrypts { self.client.fault_of_keys().await } else { None };
        fault.map_or(Ok(()), |why| Err(Failure::invalid(why)))
    }

    /// Words for the values that are not decrypted.
    pub(super) fn sealed_values(&self) -> String {
        let why =
            if self.decrypts { "this home cannot decrypt them" } else { "--decrypt was not given" };
        format!("values that stay sealed, since {why}")
    }

    /// The pages at a revision, by default the current one.
    pub(super) fn pages(&self, revision: Option<Revision>) -> Pages<'_> {
        self.client.pages(PageQuery::first(&Range {
            revision,
            ..Range::new(KeyRange::prefix(&self.prefix[..]))
        }))
    }

    /// Opens the sealed inputs in a value, if the copy is decrypted. The client has decrypted the value itself. Returns
    /// whether it has opened any.
    pub(crate) async fn open_inputs(&self, value: &mut Vec<u8>) -> Result<bool, ClientError> {
        // Opening also removes a plaintext that the writer has made up.
        let has_inputs = |json: &&str| {
            self.decrypts && (has_opened(json) || !envelopes_in(json.as_bytes()).is_empty())
        };
        let Some(json) = str::from_utf8(value).ok().filter(has_inputs) else { return Ok(false) };
        let opened = match self.client.open_json(json).await {
            Err(error) if error.kind() == ErrorKind::Invalid => return Ok(false),
            opened => opened?,
        };
        let has_plaintext = has_opened(&opened);
        *value = opened.into_bytes();
        Ok(has_plaintext)
    }
}
