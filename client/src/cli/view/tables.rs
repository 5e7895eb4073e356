//! The routes that show the rows of an application's tables as a grid, and export them.

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::post;
use axum::{Json, Router};
use conclave_client_lib::client::Client;
use conclave_client_lib::text::printable_start;
use conclave_consensus::clients::client::page_reader::Paged;
use conclave_consensus::clients::frames::page_wire::PageQuery;
use conclave_consensus::execution::kv::call::{KeyRange, Range};
use conclave_consensus::execution::kv::prefix_end;
use conclave_records::Layout;
use conclave_records::sheet::{self, Columns};
use futures_util::stream;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;
use std::io::{self, Read as _, Seek as _};

use super::site::{Problem, Reply, Site};
use crate::cli::copies::source::{Decryption, Source};
use crate::cli::copies::spool::Spool;

const ROWS_SHOWN: u64 = 100;
const CHARACTERS_SHOWN: usize = 200;

/// The most reads in the search for tables. An application may keep any other keys beside them.
const SEARCHES_MAX: usize = 64;

pub(super) fn routes() -> Router<Site> {
    Router::new()
        .route("/tables", post(tables))
        .route("/tables/rows", post(rows))
        .route("/tables/export", post(export))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Asked {
    prefix: String,
    decrypts: bool,
    /// The first key of a later page.
    from: Option<Vec<u8>>,
}

/// Replies with the prefixes `NAME/rows/` that have keys below an application's prefix.
async fn tables(State(site): State<Site>, Json(Asked { prefix, .. }): Json<Asked>) -> Reply {
    let (client, mut found) = (reader(&site), Vec::new());
    let mut keys = KeyRange::prefix(prefix.as_bytes());
    for _ in 0..SEARCHES_MAX {
        let Some(first) = page(&client, keys.clone(), 1).await?.page.entries.pop() else { break };
        let key = first.entry.key;
        let Some(slash) = key.iter().skip(prefix.len()).position(|byte| *byte == b'/') else {
            keys.from = [&key[..], &[0]].concat();
            continue;
        };
        let folder = &key[..=prefix.len() + slash];
        let rows = [folder, b"rows/"].concat();
        if key.starts_with(&rows) {
            found.extend(String::from_utf8(rows.clone()));
        }
        keys.from =
            if key < rows { rows } else { prefix_end(folder).expect("it ends with a slash") };
    }
    Ok(Json(json!({ "tables": found })))
}

async fn rows(State(site): State<Site>, Json(asked): Json<Asked>) -> Reply {
    let source = Source::new(&reader(&site), asked.prefix.into_bytes(), decryption(asked.decrypts));
    let mut keys = KeyRange::prefix(&source.prefix[..]);
    keys.from = keys.from.max(asked.from.unwrap_or_default());
    let Paged { page, revision, .. } = page(&source.client, keys, ROWS_SHOWN + 1).await?;
    let next = page.entries.get(ROWS_SHOWN as usize).map(|it| it.entry.key.clone()).or(page.next);
    let (mut columns, mut rows) = (Columns::default(), Vec::new());
    let shown = |cells: &[String]| {
        Vec::from_iter(cells.iter().map(|it| printable_start(it, CHARACTERS_SHOWN)))
    };
    let mut entries =
        Vec::from_iter(page.entries.into_iter().take(ROWS_SHOWN as usize).map(|it| it.entry));
    source.open(&mut entries, |_| true).await?;
    for entry in &entries {
        let id = sheet::text(entry.key.strip_prefix(&source.prefix[..]).unwrap_or(&entry.key));
        rows.push(shown(&[vec![id], columns.cells(&entry.value)].concat()));
    }
    Ok(Json(
        json!({ "columns": shown(columns.names()), "rows": rows, "next": next, "revision": revision.0 }),
    ))
}

/// Replies with the CSV file of `conclave export`, and with its remarks in a header.
async fn export(
    State(site): State<Site>,
    Json(asked): Json<Asked>,
) -> Result<impl IntoResponse, Problem> {
    let source = Source::new(&site.client, asked.prefix.into_bytes(), decryption(asked.decrypts));
    let spool = Spool::fill(&source, None, Layout::Csv, &std::env::temp_dir(), drop).await?;
    // A header holds only ASCII, and a seal's name may have any character.
    let remarks =
        [spool.remarks(&source), Vec::from_iter(source.opened_seals())].concat().join("; ");
    let remarks = utf8_percent_encode(&remarks, NON_ALPHANUMERIC).to_string();
    let written = tokio::task::spawn_blocking(|| {
        let mut file = tempfile::tempfile()?;
        spool.write(&mut file).and_then(|()| file.rewind()).map(|()| file)
    });
    let file = written.await??;
    let head = [
        (CONTENT_TYPE, "text/csv".to_owned()),
        (CONTENT_LENGTH, file.metadata()?.len().to_string()),
    ];
    let parts = std::iter::from_fn(move || -> Option<io::Result<_>> {
        let mut part = Vec::new();
        (&file)
            .take(1 << 16)
            .read_to_end(&mut part)
            .map(|read| (read > 0).then_some(part))
            .transpose()
    });
    Ok((head, [("conclave-remarks", remarks)], Body::from_stream(stream::iter(parts))))
}

fn decryption(decrypt: bool) -> Decryption {
    Decryption { decrypt, ..Decryption::default() }
}

/// A client whose reads add no block.
fn reader(site: &Site) -> Client {
    Client::clone(&site.client).with_consistency(site.client.consistency_of_inquiries())
}

async fn page(client: &Client, keys: KeyRange, entries_max: u64) -> Result<Paged, Problem> {
    let query = PageQuery { entries_max, counts: false, ..PageQuery::first(&Range::new(keys)) };
    Ok(client.pages(query).next().await?.expect("even an empty range has a page"))
}
