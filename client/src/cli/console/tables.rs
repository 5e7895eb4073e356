//! The routes that show the rows of an application's tables as a grid, now or at a date, and export them.

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::post;
use axum::{Json, Router};
use conclave_client_core::page_reader::Paged;
use conclave_client_lib::Client;
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::kv::call::{KeyRange, Range, Revision};
use conclave_protocol::kv::prefix_end;
use conclave_protocol::past::Selection;
use conclave_protocol::receipt::Demand;
use futures_util::stream;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;
use std::fs::File;
use std::io::Seek as _;

use super::grid::Grid;
use super::site::{Problem, Reply, Site};
use super::values;
use crate::cli::common::file_parts::file_parts;
use crate::cli::copies::copy_source::{CopySource, Decryption};
use crate::cli::copies::provenance::LastWrite;
use crate::cli::copies::spool::{Spool, SpoolOptions};
use crate::cli::past::{ExtractRequest, Opener, Reader, SelectionLines, Span, When, Zone, spooled};

const ROWS_SHOWN: usize = 100;

/// The most reads in the search for tables. An application may keep any other keys beside them.
const SEARCHES_MAX: usize = 64;

pub(super) fn routes() -> Router<Site> {
    Router::new()
        .route("/tables", post(tables))
        .route("/tables/rows", post(rows))
        .route("/tables/value", post(value))
        .route("/tables/export", post(export))
        .route("/tables/extract", post(extract))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TableQuery {
    prefix: String,
    /// How the keys begin after the prefix.
    filter: String,
    /// The date, time or block to look back to; empty for the present.
    at: String,
    /// The store's revision at which the present was first read, so that all pages and the export show one state.
    revision: Option<Revision>,
    decrypts: bool,
    /// The first key of a later page.
    from: Option<Vec<u8>>,
}

/// A binary value that the grid has shown.
#[derive(Deserialize)]
struct Shown {
    key: Vec<u8>,
    at: String,
    revision: Option<Revision>,
    sha256: String,
}

impl TableQuery {
    fn source(&self, client: &Client) -> CopySource {
        let decryption = Decryption { decrypt: self.decrypts, ..Decryption::default() };
        CopySource::new(
            client,
            [self.prefix.as_bytes(), self.filter.as_bytes()].concat(),
            decryption,
        )
    }
}

/// A reader and its selection of these keys at `at`; `None` if that is empty.
async fn look_back(
    site: &Site,
    keys: KeyRange,
    at: &str,
) -> Result<Option<(Reader, Selection)>, Problem> {
    if at.trim().is_empty() {
        return Ok(None);
    }
    let (at, mut reader) =
        (When::parse(at)?, Reader::of_cluster(&site.client, Zone::default()).await?);
    let selection = reader.rows(keys, at).await?;
    Ok(Some((reader, selection)))
}

/// Replies with the prefixes `NAME/rows/` that have keys below an application's prefix.
async fn tables(
    State(site): State<Site>,
    Json(TableQuery { prefix, .. }): Json<TableQuery>,
) -> Reply {
    Ok(Json(json!({ "tables": tables_under(&reader(&site), &prefix).await? })))
}

pub(super) async fn tables_under(client: &Client, prefix: &str) -> Result<Vec<String>, Problem> {
    let mut found = Vec::new();
    let mut keys = KeyRange::prefix(prefix.as_bytes());
    for _ in 0..SEARCHES_MAX {
        let Some(first) = page(client, keys.clone(), None, 1).await?.page.entries.pop() else {
            break;
        };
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
    Ok(found)
}

/// Replies with a page of rows. The first page of the present also names its block and its revision.
async fn rows(State(site): State<Site>, Json(asked): Json<TableQuery>) -> Reply {
    let (source, prefix, mut grid) =
        (asked.source(&reader(&site)), asked.prefix.as_bytes(), Grid::default());
    let mut keys = KeyRange::prefix(&source.prefix[..]);
    keys.from = keys.from.max(asked.from.clone().unwrap_or_default());
    let Some((mut past, selection)) = look_back(&site, keys.clone(), &asked.at).await? else {
        let (height, revision) = match asked.revision {
            Some(revision) => (None, revision),
            // On a busy ledger, a page without a revision may be older or newer than the block that comes with it.
            None => {
                let Paged { tip, .. } = first_page(&source.client, PageQuery::barrier()).await?;
                (Some(tip.height.0), tip.revision)
            }
        };
        let Paged { page, .. } =
            page(&source.client, keys, Some(revision), ROWS_SHOWN as u64 + 1).await?;
        let next = page.entries.get(ROWS_SHOWN).map(|it| it.entry.key.clone()).or(page.next);
        let shown = page.entries.into_iter().take(ROWS_SHOWN);
        let (mut entries, written): (Vec<_>, Vec<_>) =
            shown.map(|it| (it.entry, LastWrite::InBlock(it.mod_height))).unzip();
        let inputs = source.open(&mut entries, &written, |_| true).await?;
        for (entry, inputs) in entries.iter().zip(inputs) {
            grid.push(prefix, (&entry.key, &entry.value), inputs.has_plaintext);
        }
        return Ok(Json(
            json!({"grid": grid.into_json(), "next": next, "height": height, "revision": revision}),
        ));
    };
    let (mut lines, mut next) = (
        SelectionLines::new(
            &past,
            &selection,
            Some(ROWS_SHOWN as u32 + 1),
            Opener::Copy(&source, |_| true),
        ),
        None,
    );
    while let Some(page) = lines.next(&mut past).await? {
        for line in page {
            if grid.len() == ROWS_SHOWN {
                next = Some(line.change.entry.key);
                break;
            }
            let row =
                grid.push(prefix, (&line.entry.key, &line.entry.value), line.inputs.has_plaintext);
            row["written"] = line.fields(&past.zone, true)["written"].take();
        }
    }
    Ok(Json(
        json!({"grid": grid.into_json(), "next": next, "height": selection.height().0, "warnings": past.warnings()}),
    ))
}

/// Replies with the bytes of a value.
async fn value(
    State(site): State<Site>,
    Json(Shown { key, at, revision, sha256 }): Json<Shown>,
) -> Result<impl IntoResponse, Problem> {
    let value = match look_back(&site, KeyRange::key(key.clone()), &at).await? {
        Some((mut past, selection)) => {
            let page = past.next(&mut past.pages(&selection), 1).await?;
            page.and_then(|mut it| it.changes.pop()?.put).map(|(_, value)| value.into_vec())
        }
        None => {
            let client = reader(&site).with_envelopes();
            page(&client, KeyRange::key(key), revision, 1)
                .await?
                .page
                .entries
                .pop()
                .map(|it| it.entry.value)
        }
    };
    let value = value
        .filter(|it| values::sha256(it) == sha256)
        .ok_or("the value has changed since it was shown")?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], value))
}

/// Replies with the CSV file of `conclave export`, and with its remarks in a header.
async fn export(
    State(site): State<Site>,
    Json(asked): Json<TableQuery>,
) -> Result<impl IntoResponse, Problem> {
    let (source, options) = (asked.source(&site.client), SpoolOptions::sheet());
    let spool = match look_back(&site, KeyRange::prefix(&source.prefix[..]), &asked.at).await? {
        Some((mut past, selection)) => {
            spooled(&mut past, (&selection, None), Some(&source), &options).await?.0
        }
        None => Spool::fill(&source, asked.revision, &options, drop).await?.0,
    };
    let remarks =
        [spool.remarks(&source.decryption), Vec::from_iter(source.opened_seals())].concat();
    let written = tokio::task::spawn_blocking(|| {
        let mut file = tempfile::tempfile()?;
        spool.write(&mut file).and_then(|()| file.rewind()).map(|()| file)
    });
    download(written.await??, "text/csv", &remarks.join("; "))
}

/// Replies with the file of `conclave export --proof`, and with its verdict in a header. It discloses nothing.
async fn extract(
    State(site): State<Site>,
    Json(TableQuery { prefix, filter, at, .. }): Json<TableQuery>,
) -> Result<impl IntoResponse, Problem> {
    let request = ExtractRequest {
        key: (prefix + &filter).into_bytes(),
        is_prefix: true,
        span: Span::At(When::parse(&at)?),
        zone: Zone::default(),
        demand: Demand::default(),
        disclosure: None,
    };
    let extract = request.make(&site.client, &std::env::temp_dir(), drop).await?;
    download(
        extract.file,
        "application/octet-stream",
        extract.facts["verdict"].as_str().unwrap_or_default(),
    )
}

fn download(file: File, kind: &str, remarks: &str) -> Result<impl IntoResponse + use<>, Problem> {
    let head =
        [(CONTENT_TYPE, kind.to_owned()), (CONTENT_LENGTH, file.metadata()?.len().to_string())];
    // A header holds only ASCII, and a seal's name may have any character.
    let remarks = utf8_percent_encode(remarks, NON_ALPHANUMERIC).to_string();
    Ok((head, [("conclave-remarks", remarks)], Body::from_stream(stream::iter(file_parts(file)))))
}

/// A client whose reads add no block.
pub(super) fn reader(site: &Site) -> Client {
    Client::clone(&site.client).with_consistency(site.client.consistency_of_inquiries())
}

pub(super) async fn page(
    client: &Client,
    keys: KeyRange,
    revision: Option<Revision>,
    entries_max: u64,
) -> Result<Paged, Problem> {
    let first = PageQuery::first(&Range { revision, ..Range::new(keys) });
    first_page(client, PageQuery { entries_max, counts: false, ..first }).await
}

async fn first_page(client: &Client, query: PageQuery) -> Result<Paged, Problem> {
    Ok(client.pages(query).next().await?.expect("even an empty range has a page"))
}
