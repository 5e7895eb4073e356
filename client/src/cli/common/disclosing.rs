//! Makes the disclosure of a sealed value, or of a sealed input within a value.

use clap::Args;
use conclave_client_lib::sealing::Wrapped;
use conclave_client_lib::{Client, ClientError};
use conclave_crypto::envelope::is_marked;
use conclave_protocol::receipt::AnyReceipt;

use crate::cli::output::note;

/// The options that choose among several sealed inputs.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Labels {
    /// Discloses the sealed input that names this organization as its maker
    #[arg(long, value_name = "ORGANIZATION", requires = "disclose")]
    pub(crate) by: Option<String>,
    /// Discloses the sealed input with this subject
    #[arg(long, value_name = "TEXT", requires = "disclose")]
    pub(crate) about: Option<String>,
    /// Discloses the sealed input in this field, such as bids.initech
    #[arg(long, value_name = "PATH", requires = "disclose")]
    pub(crate) field: Option<String>,
}

impl Labels {
    pub(crate) fn are_given(&self) -> bool {
        self.by.is_some() || self.about.is_some() || self.field.is_some()
    }

    /// Whether an envelope in the field with this path has all labels that are given.
    pub(crate) fn fit(&self, path: &str, envelope: &Wrapped) -> bool {
        let fits = |wanted: &Option<String>, label: &str| wanted.iter().all(|it| it == label);
        fits(&self.by, &envelope.by)
            && fits(&self.about, &envelope.about)
            && fits(&self.field, path)
    }

    /// As [`Self::disclosure`], and tells the user which envelope that opens.
    pub(crate) async fn disclose(
        &self,
        client: &Client,
        proof: AnyReceipt,
        shown: (&[u8], &[u8]),
    ) -> Result<String, ClientError> {
        let (text, remark) = self.disclosure(client, proof, shown).await?;
        remark.iter().for_each(|it| note(it));
        Ok(text)
    }

    /// The text of the disclosure for a proof that shows `stored` as the value of this key, and a remark on the chosen envelope.
    pub(crate) async fn disclosure(
        &self,
        client: &Client,
        proof: AnyReceipt,
        (key, stored): (&[u8], &[u8]),
    ) -> Result<(String, Option<String>), ClientError> {
        if !is_marked(stored) {
            let input = client.disclose_input(proof, key, |path, it| self.fit(path, it)).await?;
            let place =
                if input.key.is_empty() { "the call that wrote this key" } else { "this value" };
            let remark = format!(
                "the disclosed envelope is by {:?} about {:?}, in {place}",
                input.by, input.about
            );
            return Ok((input.to_json(), Some(remark)));
        }
        if self.are_given() {
            let why = "this value is sealed as a whole, so a disclosure reveals all of it; leave out --by, --about and --field if you mean that";
            return Err(ClientError::Invalid(why.to_owned()));
        }
        Ok((client.disclose(proof, key, stored).await?.to_json(), None))
    }
}
