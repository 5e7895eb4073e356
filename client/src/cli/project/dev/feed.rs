//! Shows the calls in each new block, with their results, writes and events.

use conclave_client_lib::Client;
use conclave_client_lib::browse::{BlockRequest, Browser};
use conclave_client_lib::events::EventRecord;
use conclave_client_lib::internal::input_of;
use conclave_client_lib::text::printable_start;
use conclave_protocol::applications::{Answer, EventHead, Failure as Reason, Request, Write};
use conclave_protocol::message::RequestBody;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::sealing::inputs::envelopes_in;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::time::Duration;

use super::say;
use crate::cli::cluster::Cluster;
use crate::cli::output::{Failure, warn};

/// The pause while there is no new block.
const POLL: Duration = Duration::from_millis(200);

/// The most characters of an input, a reply or a value.
const CHARACTERS_MAX: usize = 200;

/// The most writes, and the most events, that are shown of one run.
const LINES_MAX: usize = 8;

/// Runs until the output fails.
pub(super) async fn show_calls(cluster: &Cluster) -> Result<(), Failure> {
    let (clients, mut shown) = (&cluster.clients, Sequence(0));
    loop {
        let executed = cluster.status().await?.iter().flatten().map(|it| it.height).min();
        while Some(shown) < executed {
            shown = shown.next();
            // A browser remembers what the replicas lacked, so each block gets a new one.
            let block = async { Browser::open(&clients[0]).await?.block(shown, 0, u32::MAX).await };
            let requests = block.await.map(|it| it.requests);
            for request in requests
                .inspect_err(|error| warn(&format!("block {shown} is not shown: {error}")))
                .unwrap_or_default()
            {
                show_call(clients, &request).await?;
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn show_call(
    clients: &[Client],
    BlockRequest { author, request, result, .. }: &BlockRequest,
) -> Result<(), Failure> {
    let RequestBody::Submit { operations, .. } = &request.request().body else { return Ok(()) };
    let Ok(Outcome::Executed(result)) = wire::decode(result, wire::FRAME_BYTES_MAX) else {
        return Ok(());
    };
    let Some((call, answer)) = Request::decode(operations).zip(Answer::decode(&result)) else {
        return Ok(());
    };
    let Request { kind, application, json } = call.without_key().unwrap_or(call);
    // The message of a panic comes from a dry run, which needs the same caller.
    let caller = clients.iter().find(|it| it.key() == author.client).unwrap_or(&clients[0]);
    let outcome = match &answer.reply {
        Ok(reply) => shortened(reply),
        // The client sends such a call again.
        Err(Reason::Busy) => return Ok(()),
        // Each attempt of a wrapped call has other envelopes, and only its client can tell whether it is the same.
        Err(Reason::KeyReused(first)) => format!(
            "not run, since a call with this idempotency key has run in block {}",
            first.height
        ),
        Err(failure) => caller.refusal_in_words(failure, kind, application, json).await,
    };
    let organization = author.organization.as_ref().map_or("?", |(name, _)| name);
    say(&format!("{organization} {} -> {outcome}", shortened(json)))?;
    if !envelopes_in(json.as_bytes()).is_empty()
        && let Ok(declared) = caller.declaration(application).await
        && let Some(path) = declared.undeclared_in(input_of(kind), json)
    {
        warn(&format!(
            "the samples do not declare {path} secret, so clients would send a plain value there; add a sample that shows its envelope"
        ));
    }
    show_writes(application, &answer.writes)
}

/// Shows the rows that a run has changed, and its events.
pub(super) fn show_writes(application: &str, writes: &[Write]) -> Result<(), Failure> {
    let (prefix, mut rows, mut events) = (format!("{application}.events/"), Vec::new(), Vec::new());
    let text = |bytes| shortened(&String::from_utf8_lossy(bytes));
    let mut writes =
        Vec::from_iter(writes.iter().filter(|it| it.key[..] != EventHead::key(&prefix)[..]));
    // The entries of indexes have no values, and would otherwise hide the rows.
    writes.sort_by_key(|it| it.put.as_ref().is_none_or(|(_, value)| value.is_empty()));
    for Write { key, put } in writes {
        match (key.starts_with(prefix.as_bytes()), put) {
            (false, Some((_, value))) => {
                rows.push(format!("  put    {} {}", text(key), text(value)))
            }
            (false, None) => rows.push(format!("  delete {}", text(key))),
            (true, Some((_, value))) => events.extend(
                EventRecord::decode(value)
                    .map(|(_, it)| format!("  event  {} {}", it.kind, shortened(&it.data))),
            ),
            (true, None) => {}
        }
    }
    for lines in [rows, events] {
        lines.iter().take(LINES_MAX).try_for_each(|it| say(it))?;
        if lines.len() > LINES_MAX {
            say(&format!("  and {} more", lines.len() - LINES_MAX))?;
        }
    }
    Ok(())
}

pub(super) fn shortened(text: &str) -> String {
    printable_start(text, CHARACTERS_MAX)
}
