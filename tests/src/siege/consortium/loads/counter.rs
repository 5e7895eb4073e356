//! Harbor counts in a key that is sealed for Insurer. It repeats each conditional put until the outcome is settled.

use super::{Load, Workers};
use crate::http;
use crate::siege::consortium::verdict::{Verdict, require};
use crate::siege::consortium::world::{HARBOR, INSURER, World};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const KEY: &str = "Harbor/Insurer/count";

#[derive(Default)]
pub(crate) struct Counter {
    /// The puts whose effect Harbor has seen.
    pub(crate) puts: AtomicU64,
}

impl Load for Counter {
    fn start(self: Arc<Self>, world: &World, workers: &mut Workers) {
        let (writer, path) = (world.organization(HARBOR), format!("/conclave/v1/entry?key={KEY}"));
        let mut condition = "If-None-Match: *".to_owned();
        workers.repeat(500, move |_| {
            let count = self.puts.load(Ordering::SeqCst) + 1;
            let (body, sealed) = (
                json!({"value": count.to_string()}).to_string(),
                format!("{path}&sealed_for=Insurer"),
            );
            let put =
                writer.settle(KEY, |address| http::put_if(address, &sealed, &condition, &body));
            // Nobody else writes there, so only an earlier attempt can have changed the key.
            let entry = put.or_else(|_| writer.settle(KEY, |address| http::get(address, &path)));
            let entry = entry.expect("the key exists");
            assert_eq!(entry["version"], count, "{entry}");
            condition = format!("If-Match: {}", entry["etag"].as_str().expect("a tag"));
            self.puts.store(count, Ordering::SeqCst);
        });
    }

    fn check(&self, world: &World) -> Vec<(&'static str, Verdict)> {
        let (puts, entries) =
            (self.puts.load(Ordering::SeqCst), world.organization(INSURER).entries(KEY));
        let is_exact = entries
            .iter()
            .any(|it| it["version"] == puts && it["value"] == json!(puts.to_string()));
        let verdict = require(is_exact, || format!("{puts} puts have made {entries:?}"));
        vec![(
            "counter",
            verdict.map(|()| format!("{puts} conditional puts, each of which ran once")),
        )]
    }
}
