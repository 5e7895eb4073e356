//! The two ways in which `get` reads keys: at one revision, or, before the switch to cluster version 2 and for a
//! receipt, by one transaction for each page.

use conclave_client_core::page_reader::Paged;
use conclave_client_lib::browse::{BrowseError, Browser};
use conclave_client_lib::internal::{self, retry_unavailable};
use conclave_client_lib::sealing::Protection;
use conclave_client_lib::{CallFailure, Client, ClientError, Committed};
use conclave_protocol::frames::page_wire::{PageEntry, PageQuery};
use conclave_protocol::kv::KeyValue;
use conclave_protocol::kv::call::{LeaseId, Revision};
use conclave_protocol::receipt::AnyReceipt;
use serde_json::{Map, Value, json};

use super::pages::{Page, Pages};
use crate::cli::common::disclosing::Labels;
use crate::cli::common::{entry_json, sealed_values};

/// The keys that are still to be read.
pub(crate) enum KeySource<'a> {
    Transactions(Pages<'a>),
    AtRevision {
        pages: internal::Pages<'a>,
        /// The most keys that are still to be returned.
        left: usize,
        /// Whether the rest of the keys may be read at a newer revision if this one is compacted.
        may_mix: bool,
    },
}

/// The content of one reply.
pub(crate) struct KeyPage {
    pub(crate) keys: Vec<Key>,
    /// The number of these keys, or of those that were only counted.
    pub(crate) count: usize,
    pub(crate) origin: ReplyOrigin,
}

/// The state that a reply shows.
pub(crate) struct ReplyOrigin {
    pub(crate) height: u64,
    pub(crate) revision: Option<Revision>,
    /// Whether the range has more keys than the limit allows.
    pub(crate) more: bool,
    pub(crate) receipt: Option<Vec<u8>>,
}

/// A key as `get` shows it.
pub(crate) struct Key {
    pub(crate) entry: KeyValue,
    /// The revisions that created and last modified it, if it was read at a revision.
    pub(crate) revisions: Option<(Revision, Revision)>,
    lease: Option<LeaseId>,
    pub(crate) protection: Protection,
}

impl<'a> KeySource<'a> {
    /// The keys that a query selects, `limit` of them at most.
    pub(crate) fn at_revision(
        client: &'a Client,
        query: PageQuery,
        limit: Option<u32>,
        may_mix: bool,
    ) -> Self {
        // One more shows whether the limit leaves any out.
        let entries_max = limit.map_or(query.entries_max, |limit| u64::from(limit) + 1);
        let pages = client.pages(PageQuery { entries_max, counts: entries_max == 0, ..query });
        let left = limit.map_or(usize::MAX, |limit| limit as usize);
        Self::AtRevision { pages, left, may_mix }
    }

    /// The next part; `None` after the last one. Even an empty range has one.
    pub(crate) async fn next(&mut self) -> Result<Option<KeyPage>, CallFailure> {
        Ok(match self {
            Self::Transactions(pages) => {
                pages.next().await?.map(|Page { entries, more, committed }| {
                    KeyPage::of_transaction(entries, more, &committed)
                })
            }
            Self::AtRevision { pages, left, may_mix: true } => {
                pages.next_despite_compaction().await?.map(|paged| KeyPage::of_page(paged, left))
            }
            Self::AtRevision { pages, left, may_mix: false } => {
                pages.next().await?.map(|paged| KeyPage::of_page(paged, left))
            }
        })
    }
}

impl KeyPage {
    pub(crate) fn of_transaction(
        entries: Vec<KeyValue>,
        more: bool,
        committed: &Committed,
    ) -> Self {
        let (height, receipt) = (committed.height.0, committed.receipt());
        Self::of_entries(entries, ReplyOrigin { height, revision: None, more, receipt })
    }

    /// One key as a checkpoint proves it, with that proof or its disclosure in place of a receipt.
    pub(crate) async fn proven(
        client: &Client,
        key: &[u8],
        disclosed: Option<&Labels>,
    ) -> Result<Self, BrowseError> {
        let fetch = || async { Browser::open(client).await?.value_proof(key).await };
        let proof = retry_unavailable(client, fetch).await?;
        let mut facts = proof.verify(client.genesis()).map_err(ClientError::unreadable)?;
        let (height, proof) = (facts.block.header().height.0, AnyReceipt::Value(proof));
        let stored = facts.entry.as_ref().map(|entry| entry.value.as_slice());
        let text = match (disclosed, stored) {
            (None, _) => proof.to_json(),
            (Some(labels), Some(stored)) => labels.disclose(client, proof, (key, stored)).await?,
            (Some(_), None) => {
                return Err(BrowseError::NotFound("an absent key has no value to disclose".into()));
            }
        };
        if let Some(entry) = &mut facts.entry
            && let Some(opening) = client.open(key, &entry.value).await?
        {
            entry.value = opening.value;
        }
        let origin =
            ReplyOrigin { height, revision: None, more: false, receipt: Some(text.into_bytes()) };
        Ok(Self::of_entries(Vec::from_iter(facts.entry), origin))
    }

    /// Notes which of its values are sealed.
    pub(crate) fn with_protection(mut self, client: &Client) -> Self {
        for Key { entry, revisions, protection, .. } in &mut self.keys {
            *protection = client.protection(&entry.key, &entry.value, revisions.map(|it| it.1));
        }
        self
    }

    fn of_entries(entries: Vec<KeyValue>, origin: ReplyOrigin) -> Self {
        let key =
            |entry| Key { entry, revisions: None, lease: None, protection: Protection::Plain };
        Self { count: entries.len(), keys: entries.into_iter().map(key).collect(), origin }
    }

    fn of_page(Paged { tip, revision, page }: Paged, left: &mut usize) -> Self {
        let count = usize::try_from(page.count).unwrap_or(usize::MAX).min(*left);
        let more = page.entries.len() > *left;
        *left -= count;
        let keys = page.entries.into_iter().take(count).map(Key::from).collect();
        let origin =
            ReplyOrigin { height: tip.height.0, revision: Some(revision), more, receipt: None };
        Self { keys, count, origin }
    }
}

impl Key {
    /// Its value as text shows it.
    pub(crate) fn visible(&self) -> &[u8] {
        sealed_values::visible(&self.entry.value, self.protection)
    }

    /// The key as `get -w json` shows it.
    pub(crate) fn json(&self) -> Map<String, Value> {
        let mut object = entry_json(&self.entry);
        object.extend(sealed_values::fields(self.protection));
        if let Some((created, modified)) = self.revisions {
            object.insert("revisions".into(), json!({ "created": created, "modified": modified }));
        }
        if let Some(lease) = self.lease {
            object.insert("lease".into(), lease.to_string().into());
        }
        object
    }
}

impl From<PageEntry> for Key {
    fn from(PageEntry { entry, create_height, mod_height }: PageEntry) -> Self {
        Self {
            revisions: Some((entry.create_revision, entry.mod_revision)),
            lease: entry.lease,
            protection: Protection::Plain,
            entry: KeyValue {
                key: entry.key,
                value: entry.value,
                create_revision: create_height,
                mod_revision: mod_height,
                version: entry.version,
            },
        }
    }
}

/// Whether the client's replicas can be read at a revision.
pub(crate) async fn has_revisions(client: &Client) -> Result<bool, CallFailure> {
    if !client.observes() {
        return Ok(client.has_switched().await);
    }
    match client.pages(PageQuery::barrier()).next().await {
        Err(CallFailure::NotSwitched) => Ok(false),
        read => read.map(|_| true),
    }
}
