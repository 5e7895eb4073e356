//! Decides which sealed inputs belong in a value.
//!
//! Everybody sees an envelope, and can paste it into a value. If a copy opened it there, a partner who gets that copy would read a
//! rival's secret. So an input belongs only under its own seal, or in a value that an application has stored.

use conclave_client_lib::sealing::Wrapped;
use conclave_client_lib::{CallFailure, Client, ClientError, GovernError};
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::kv::call::{KeyRange, Range, Revision};
use conclave_protocol::sealing::inputs::envelopes_in;
use conclave_protocol::types::Sequence;
use conclave_sheet::DecodedChange;
use parking_lot::Mutex;
use std::collections::BTreeMap;

use crate::cli::common::sealed_values::with_inputs_opened_if;

/// What is known of the write that has left a value.
#[derive(Clone, Copy)]
pub(crate) enum LastWrite {
    ByApplication,
    ByClient,
    InBlock(Sequence),
    /// A watch does not name the block.
    AtRevision(Revision),
}

/// The inputs that belong in one value.
pub(crate) enum Belonging {
    All,
    /// Those of the seal over its key, if there is one.
    OfSeal(Option<String>),
}

/// Tells the values of applications from those of clients.
#[derive(Default)]
pub(crate) struct Provenance(Mutex<KnownDeployments>);

#[derive(Default)]
struct KnownDeployments {
    /// The block of the first deployment under each prefix, which never changes.
    deployed: BTreeMap<String, Sequence>,
    /// Whether that list is newer than the values in hand.
    is_current: bool,
    /// For some of those prefixes, a revision from which all values are the application's.
    revisions: BTreeMap<String, Revision>,
}

impl LastWrite {
    pub(crate) fn of(change: &DecodedChange) -> Self {
        match &change.origin {
            Some(origin) if origin.cause.is_of_application() => Self::ByApplication,
            Some(_) => Self::ByClient,
            None => Self::InBlock(change.place.position.height),
        }
    }
}

impl Belonging {
    pub(crate) fn includes(&self, input: &Wrapped) -> bool {
        match self {
            Self::All => true,
            Self::OfSeal(seal) => seal.as_ref().is_some_and(|it| input.prefix.starts_with(it)),
        }
    }
}

impl Provenance {
    /// Notes that the next values were read just now, and so may be of a new application.
    pub(crate) fn expire(&self) {
        self.0.lock().is_current = false;
    }

    /// A value for people, with the plaintexts of the inputs that belong in it.
    pub(crate) async fn shown(
        &self,
        client: &Client,
        written: (&[u8], LastWrite),
        value: Vec<u8>,
    ) -> Result<Vec<u8>, ClientError> {
        let belonging = self.belonging(client, written, &envelopes_in(&value)).await?;
        Ok(with_inputs_opened_if(client, value, |it| belonging.includes(it)).await)
    }

    /// Which of these inputs belong in the value of this key.
    pub(crate) async fn belonging(
        &self,
        client: &Client,
        (key, written): (&[u8], LastWrite),
        inputs: &[Wrapped],
    ) -> Result<Belonging, ClientError> {
        if inputs.is_empty() || matches!(written, LastWrite::ByApplication) {
            return Ok(Belonging::All);
        }
        let seals = client.announced_list().await?;
        let own = Belonging::OfSeal(seals.over(key).map(|it| it.prefix.clone()));
        let is_settled = seals.prefixes.is_empty() || inputs.iter().all(|it| own.includes(it));
        let is_all = !is_settled && self.is_of_application(client, key, written).await?;
        Ok(if is_all { Belonging::All } else { own })
    }

    async fn is_of_application(
        &self,
        client: &Client,
        key: &[u8],
        written: LastWrite,
    ) -> Result<bool, ClientError> {
        match written {
            LastWrite::ByApplication => Ok(true),
            LastWrite::ByClient => Ok(false),
            LastWrite::InBlock(height) => {
                Ok(self.deployment(client, key).await?.is_some_and(|(_, first)| first <= height))
            }
            LastWrite::AtRevision(revision) => {
                let Some((prefix, first)) = self.deployment(client, key).await? else {
                    return Ok(false);
                };
                if self.0.lock().revisions.get(&prefix).is_some_and(|it| *it <= revision) {
                    return Ok(true);
                }
                let is_later = block_of(client, key, revision).await?.is_some_and(|it| first <= it);
                self.0.lock().revisions.extend(is_later.then_some((prefix, revision)));
                Ok(is_later)
            }
        }
    }

    /// The prefix of the application that has this key, and the block of its first deployment.
    async fn deployment(
        &self,
        client: &Client,
        key: &[u8],
    ) -> Result<Option<(String, Sequence)>, ClientError> {
        let find = |known: &KnownDeployments| {
            let found = known.deployed.iter().find(|(it, _)| key.starts_with(it.as_bytes()));
            found.map(|(prefix, first)| (prefix.clone(), *first))
        };
        let is_known = {
            let known = self.0.lock();
            known.is_current || find(&known).is_some()
        };
        if !is_known {
            let deployed = client.first_deployments().await.map_err(|error| {
                let GovernError::Client(error) = error else {
                    return ClientError::Invalid(error.to_string());
                };
                error
            })?;
            let mut known = self.0.lock();
            (known.deployed, known.is_current) = (deployed, true);
        }
        Ok(find(&self.0.lock()))
    }
}

/// The block of the revision that has written this key; `None` if that is compacted, and the key has changed since.
async fn block_of(
    client: &Client,
    key: &[u8],
    written: Revision,
) -> Result<Option<Sequence>, ClientError> {
    for revision in [Some(written), None] {
        let query = PageQuery::first(&Range { revision, ..Range::new(KeyRange::key(key)) });
        match client.pages(query).next().await {
            Ok(paged) => {
                let mut entries = paged.into_iter().flat_map(|it| it.page.entries);
                return Ok(entries
                    .find(|it| it.entry.mod_revision == written)
                    .map(|it| it.mod_height));
            }
            Err(CallFailure::Client(error)) => return Err(error),
            Err(_) => {}
        }
    }
    Ok(None)
}
