//! Carrier imports manifests under a prefix that is sealed for Customs. Each file grows a few times, and is resumed.
//! Every other round first starts an import that is killed.

use super::{Load, Workers};
use crate::siege::consortium::verdict::{Verdict, require};
use crate::siege::consortium::world::{CARRIER, CUSTOMS, SEALED_MARKER, Seal, World};
use parking_lot::Mutex;
use serde_json::json;
use std::sync::Arc;

const PREFIX: &str = "Carrier/Customs/manifests/";
const RECORDS_PER_ROUND: u64 = 40;
const ROUNDS_PER_FILE: u64 = 3;
/// An import has its transactions in flight at about these times.
const KILLED_AFTER_S: [f32; 5] = [0.8, 0.6, 1.0, 0.7, 0.9];

#[derive(Default)]
pub(crate) struct Imports {
    /// The number of acknowledged records.
    imported: Mutex<u64>,
    /// The number of imports that were killed after they had sent records.
    interrupted: Mutex<u64>,
}

impl Load for Imports {
    fn prepare(&self, world: &mut World) {
        world.vary_readers(Seal { prefix: "Carrier/Customs/", owner: CARRIER, partner: CUSTOMS });
    }

    fn start(self: Arc<Self>, world: &World, workers: &mut Workers) {
        let carrier = world.organization(CARRIER);
        workers.repeat(4_000, move |round| {
            let first = (round - round % ROUNDS_PER_FILE) * RECORDS_PER_ROUND;
            let (file, end) =
                (format!("../private/{first}.jsonl"), (round + 1) * RECORDS_PER_ROUND);
            let lines = (first..end)
                .map(record)
                .map(|(key, value)| format!("{}\n", json!({"key": key, "value": value})));
            std::fs::write(carrier.workstation.path(&file), String::from_iter(lines))
                .expect("our own directory");
            let import = format!("import {file} --prefix {PREFIX} --batch 15 --resume -w json");
            let first_try = (round % 2 == 1).then(|| {
                let seconds = KILLED_AFTER_S[round as usize / 2 % KILLED_AFTER_S.len()];
                carrier.workstation.attempt(&format!(
                    "timeout -s KILL {seconds} conclave --home client {import} || true"
                ))
            });
            let summary = carrier.command(&import).succeeds().json();
            assert_eq!(summary["records"], end - first);
            if summary["imported"] != RECORDS_PER_ROUND {
                let first_try = first_try.expect("only a second try finds some of its records");
                *self.interrupted.lock() += u64::from(first_try.stdout.is_empty());
            }
            *self.imported.lock() = end;
        });
    }

    fn check(&self, world: &World) -> Vec<(&'static str, Verdict)> {
        vec![("imports", self.are_readable(world))]
    }
}

impl Imports {
    /// The recipient reads the records of all generations of the seal, and none was written twice.
    fn are_readable(&self, world: &World) -> Verdict {
        let (entries, imported) =
            (world.organization(CUSTOMS).entries(PREFIX), *self.imported.lock());
        require(entries.len() as u64 == imported, || {
            format!("{} records instead of {imported}", entries.len())
        })?;
        for (entry, (key, value)) in entries.iter().zip((0..).map(record)) {
            let found = json!(["key", "value", "version", "sealed"].map(|field| &entry[field]));
            require(found == json!([format!("{PREFIX}{key}"), value, 1, true]), || {
                format!("record {key} is {entry}")
            })?;
        }
        let interrupted = self.interrupted.lock();
        Ok(format!(
            "{imported} sealed records, each written once and readable; {interrupted} imports were killed while they wrote"
        ))
    }
}

fn record(number: u64) -> (String, String) {
    (format!("{number:08}"), format!("container {number} is worth {SEALED_MARKER}"))
}
