//! The route that finds the envelopes whose openings the form can put into an input.

use axum::Json;
use axum::extract::State;
use conclave_client_lib::text::{printable, printable_start};
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::sealing::inputs::{disclosure_of, envelopes_in, value_of};
use serde::Deserialize;
use serde_json::{Value, json};

use super::site::{Reply, Site};
use super::tables::{page, reader, tables_under};

/// The most keys that are searched beside the rows that the input names.
const KEYS_MAX: u64 = 1000;

/// The most texts of an input that are tried as the id of a row.
const IDS_MAX: usize = 8;

/// The most envelopes that are decrypted and offered.
const OFFERED_MAX: usize = 100;

#[derive(Deserialize)]
pub(super) struct Search {
    /// The application's prefix.
    prefix: String,
    /// The texts and numbers of the typed input.
    subjects: Vec<String>,
}

/// Replies with the envelopes about one of the input's subjects that this client can decrypt. Nothing leaves this machine yet.
pub(super) async fn find(State(site): State<Site>, Json(search): Json<Search>) -> Reply {
    let (client, Search { prefix, subjects }) = (reader(&site), search);
    let mut ranges = vec![KeyRange::prefix(prefix.as_bytes())];
    for table in tables_under(&client, &prefix).await? {
        let ids = subjects.iter().take(IDS_MAX);
        ranges.extend(ids.map(|id| KeyRange::key(format!("{table}{id}").into_bytes())));
    }
    let mut envelopes = Vec::new();
    for keys in ranges {
        for row in page(&client, keys, None, KEYS_MAX).await?.page.entries {
            for envelope in envelopes_in(&row.entry.value) {
                if envelopes.len() < OFFERED_MAX
                    && subjects.contains(&envelope.about)
                    && !envelopes.contains(&envelope)
                {
                    envelopes.push(envelope);
                }
            }
        }
    }
    let mut offered = Vec::<Value>::new();
    for envelope in envelopes {
        let Some(opening) = client.open_wrapped(&envelope).await? else { continue };
        let Some((value, text)) = value_of(&opening).zip(disclosure_of(&opening)) else { continue };
        offered.push(json!({
            "by": printable(&envelope.by),
            "about": printable(&envelope.about),
            "value": printable_start(&value, 80),
            "opening": text,
        }));
    }
    Ok(Json(json!({ "envelopes": offered })))
}
