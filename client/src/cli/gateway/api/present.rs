//! The route of the keys as they are now. It reads the store, so it adds no block and needs none.

use conclave_client_lib::CallFailure;
use conclave_client_lib::browse::Mark;
use conclave_client_lib::sealing::Protection;
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::kv::call::{CallError, KeyRange, Range, Revision};
use conclave_protocol::types::Sequence;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Api;
use super::pages::{Paging, WRONG_AFTER, next_text};
use super::problem::{Problem, ProblemKind};
use crate::cli::common::sealed_values;

/// The state that the first page has shown, and the key with which the next one begins.
#[derive(Serialize, Deserialize)]
struct Cursor {
    height: Sequence,
    revision: Revision,
    from: Vec<u8>,
}

impl Api {
    pub(super) async fn present(&self, paging: Paging) -> Result<String, Problem> {
        let (after, Paging { keys, limit, .. }) = (paging.cursor::<Cursor>()?, paging);
        let is_one_value = keys.single().is_some();
        // The read of one key must not wait behind histories.
        let _turn =
            if is_one_value { self.single.acquire().await } else { self.large.acquire().await };
        let keys = match &after {
            None => keys,
            Some(cursor) if keys.contains(&cursor.from) => {
                KeyRange { from: cursor.from.clone(), ..keys }
            }
            Some(_) => return Err(ProblemKind::Malformed.because(WRONG_AFTER)),
        };
        let range = Range { revision: after.as_ref().map(|it| it.revision), ..Range::new(keys) };
        let query =
            PageQuery { entries_max: limit.into(), counts: false, ..PageQuery::first(&range) };
        let stored = self.client.clone().with_envelopes();
        let paged = stored.pages(query).next().await.map_err(problem)?;
        let paged = paged.expect("even an empty range has one page");

        let found = paged.page.entries.into_iter().map(|it| (it.entry, it.mod_height));
        let (mut entries, heights): (Vec<_>, Vec<_>) = found.unzip();
        // On a busy ledger, a page may be newer than the tip that comes with it.
        let newest = heights.iter().copied().fold(paged.tip.height, Sequence::max);
        let height = after.map_or(newest, |it| it.height);
        let protections = sealed_values::open_values(&self.client, &mut entries, |_| true).await?;
        let mut items = Vec::<Value>::new();
        for ((entry, changed), protection) in entries.iter().zip(heights).zip(protections) {
            // A program must not take an envelope for the value.
            if is_one_value && protection == Protection::Unreadable {
                self.client.open(&entry.key, &entry.value).await?;
            }
            let fields = json!({"version": entry.version, "mod_revision": changed.0});
            items.push(
                sealed_values::object(&entry.key, Some(&entry.value), protection, fields).into(),
            );
        }
        let revision = paged.revision;
        let next = paged.page.next.map(|from| next_text(&Cursor { height, revision, from }));
        let may_lie = self.client.genesis().faults().replicas_may_lie();
        let mark = if may_lie { Mark::Agreed } else { Mark::Reported };
        let mut json =
            json!({"height": height.0, "mark": mark.to_string(), "next": next, "warnings": []});
        json["entries"] = items.into();
        Ok(json.to_string())
    }
}

fn problem(failure: CallFailure) -> Problem {
    match failure {
        CallFailure::Refused(CallError::Compacted { .. }) => ProblemKind::OutOfReach
            .because("the state of the first page was compacted; begin again without `after`"),
        CallFailure::Refused(CallError::FutureRevision { .. }) => {
            ProblemKind::Malformed.because(WRONG_AFTER)
        }
        CallFailure::Client(_) | CallFailure::Refused(_) | CallFailure::NotSwitched => {
            failure.into()
        }
    }
}
