//! Follows the changes of all keys by a watch while a browser shows the screen "Ledger".

use axum::Router;
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::routing::get;
use conclave_client_core::watch::WatchOptions;
use conclave_client_lib::{Changes, Client, Watcher};
use conclave_protocol::kv::call::KeyRange;
use futures_util::stream::{self, Stream};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

use super::ledger::{id, text};
use super::site::Site;

/// The time for which changes gather before they are sent.
const GATHERING: Duration = Duration::from_millis(250);

/// The most keys in one event.
const KEYS_MAX: usize = 500;

/// The wait before another attempt to begin the watch.
const RETRY: Duration = Duration::from_secs(5);

pub(super) fn routes() -> Router<Site> {
    Router::new().route("/ledger/changes", get(changes))
}

/// The watch of one browser.
struct Follower {
    client: Client,
    watcher: Option<Watcher>,
    /// Whether changes were left out that the page has not been told about.
    missed: bool,
}

/// Sends an event `changes` when the watch has begun, and then one for each series of changes. It has the `revision`,
/// the `keys` with their newest versions, and `missed` once a burst is over of which some were left out.
async fn changes(State(site): State<Site>) -> Sse<impl Stream<Item = Result<Event, Infallible>>> {
    // The page hears only of keys and versions.
    let client = Client::clone(&site.client).with_envelopes();
    let follower = Follower { client, watcher: None, missed: false };
    let events = stream::unfold(follower, |mut follower| async move {
        let data = follower.next().await.to_string();
        Some((Ok(Event::default().event("changes").data(data)), follower))
    });
    Sse::new(events).keep_alive(KeepAlive::default())
}

impl Follower {
    async fn next(&mut self) -> Value {
        loop {
            if let Some(mut watcher) = self.watcher.take() {
                if let Some(changes) = self.gather(&mut watcher).await {
                    self.watcher = Some(watcher);
                    return changes;
                }
                self.missed = true;
            } else if self.client.has_switched().await
                && let Ok(watcher) =
                    self.client.watch_without_blocks(WatchOptions::new(KeyRange::ALL)).await
            {
                let revision = self.watcher.insert(watcher).revision();
                return json!({"revision": revision, "keys": [], "missed": std::mem::take(&mut self.missed)});
            } else {
                self.missed = true;
                sleep(RETRY).await;
            }
        }
    }

    /// The next series of changes; `None` if the watch has ended.
    async fn gather(&mut self, watcher: &mut Watcher) -> Option<Value> {
        let mut next = if self.missed { None } else { Some(watcher.next().await.ok()?) };
        let (end, mut versions, mut revision) = (Instant::now() + GATHERING, BTreeMap::new(), None);
        let mut is_complete = true;
        loop {
            if let Some(Changes { revision: reached, events }) = next {
                revision = Some(reached);
                for entry in events.iter().map(|event| &event.entry) {
                    if versions.len() < KEYS_MAX || versions.contains_key(&entry.key) {
                        versions.insert(entry.key.clone(), entry.version);
                    } else {
                        is_complete = false;
                    }
                }
            }
            if Instant::now() >= end {
                break;
            }
            next = timeout_at(end, watcher.next()).await.ok().transpose().ok()?;
        }
        let missed = std::mem::replace(&mut self.missed, !is_complete) && is_complete;
        let key = |(key, version): (Vec<u8>, u64)| json!({"id": id(&key), "text": text(&key), "version": version});
        let keys = Value::from_iter(versions.into_iter().map(key));
        Some(json!({"revision": revision, "keys": keys, "missed": missed}))
    }
}
