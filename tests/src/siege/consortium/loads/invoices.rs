//! Invoice financing, as in `docs/use/business-process.md`. Harbor supplies Carrier, and the other two make sealed bids.
//! Customs always wins, so the rate of Insurer has to stay secret.

use super::{Load, Workers};
use crate::siege::consortium::organization::Organization;
use crate::siege::consortium::verdict::{Verdict, require};
use crate::siege::consortium::world::{
    CARRIER, CUSTOMS, HARBOR, INSURER, SEALED_MARKER, Seal, World,
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;

/// The setup with which both banks may bid.
pub(crate) const BOTH_BANKS: &str = r#"{"banks":["Customs","Insurer"]}"#;

const MODULE: &[u8] = include_bytes!("../../../../../examples/modules/invoices.wasm");
const WINNING_RATE: u32 = 150;
/// One winning bid in so many is disclosed to an auditor.
const DISCLOSED_EVERY: u64 = 8;

#[derive(Default)]
pub(crate) struct Invoices {
    /// The event that each acknowledged call must have emitted, in order: its kind, invoice and organization.
    pub(crate) expected: Mutex<Vec<Value>>,
}

impl Load for Invoices {
    fn prepare(&self, world: &mut World) {
        world.deploy(CUSTOMS, &format!("deploy invoices 1 --setup '{BOTH_BANKS}'"), MODULE);
        world.vary_readers(Seal { prefix: "Customs/Harbor/", owner: CUSTOMS, partner: HARBOR });
        world.vary_readers(Seal { prefix: "Insurer/Harbor/", owner: INSURER, partner: HARBOR });
    }

    fn start(self: Arc<Self>, world: &World, workers: &mut Workers) {
        let parties = [HARBOR, CARRIER, CUSTOMS, INSURER].map(|index| world.organization(index));
        let has_receipts = world.faults.replicas_may_lie();
        workers.repeat(1_000, move |number| self.finance(&parties, number, has_receipts));
    }

    fn check(&self, world: &World) -> Vec<(&'static str, Verdict)> {
        vec![("invoices", self.match_events(&events(&world.organization(HARBOR), "0")))]
    }
}

impl Invoices {
    fn finance(
        &self,
        [supplier, buyer, winner, loser]: &[Arc<Organization>; 4],
        number: u64,
        has_receipts: bool,
    ) {
        let id = format!("Harbor/{number}");
        let call_with = |parameters: &str, caller: &Organization, kind: &str, input: Value| {
            let route = format!("applications/invoices/call?{parameters}");
            let response = caller.post(&route, Some(&format!("{kind}-{number}")), &input);
            response.map(|_| self.expected.lock().push(json!([kind, id, caller.name])))
        };
        let call = |caller, kind, input| call_with("", caller, kind, input);
        let draft = json!({"number": number, "buyer": buyer.name, "amount": 100, "due_ms": 1_u64 << 50, "document": "a".repeat(64)});
        call(supplier, "registered", json!({"register": [draft]})).expect("a new invoice");
        call(buyer, "accepted", json!({"accept": [id]})).expect("a registered invoice");

        let winning = winner
            .post(&format!("wrap?prefix=Customs/Harbor/&about={id}"), None, &json!(WINNING_RATE))
            .expect("an envelope");
        call(winner, "bid", json!({"bid": {"id": id, "rate": winning}})).expect("a listed bank");
        // The other bank makes a mistake first, and then has its gateway wrap each attempt.
        let losing = json!({"bid": {"id": id, "rate": SEALED_MARKER}});
        let mistakes = [
            losing.clone(),
            json!({"bid": {"id": id, "price": SEALED_MARKER}}),
            losing.to_string().into(),
        ];
        let mistake = mistakes[number as usize % mistakes.len()].clone();
        assert_eq!(call(loser, "bid", mistake).expect_err("a plain rate")["withheld"], true);
        // The seal sometimes has a third recipient.
        let readers =
            [supplier, buyer, winner].map(|it| format!("&sealed_for={}", it.name)).concat();
        let open =
            |route, bid: &Value| supplier.post(route, None, bid).expect("JSON")["$opened"].take();
        match call_with(
            &format!("wrap=rate&about={id}&under=Insurer/Harbor/{readers}"),
            loser,
            "bid",
            losing,
        ) {
            Ok(()) => {
                let row =
                    supplier.command(&format!("get invoices/inv/rows/{id} --print-value-only"));
                let bid = &row.succeeds().json()["bids"][&loser.name];
                assert_eq!(
                    open("open", bid),
                    SEALED_MARKER,
                    "the supplier cannot read a bid on {id}"
                );
            }
            // The owners sometimes strike this bank from the list.
            Err(refusal) => assert_eq!(refusal["reason"], "only the listed banks may bid"),
        }

        if has_receipts && number.is_multiple_of(DISCLOSED_EVERY) {
            let file = format!("../receipts/bid-{number}");
            supplier
                .long_command(
                    "client",
                    &format!(
                        "get invoices/inv/rows/{id} --proof {file} --disclose --by {}",
                        winner.name
                    ),
                )
                .succeeds();
        }
        let award =
            json!({"id": id, "bank": winner.name, "opening": open("open?disclose=true", &winning)});
        call(supplier, "financed", json!({"award": award})).expect("the opening of a bid");
    }

    fn match_events(&self, events: &[Value]) -> Verdict {
        let of_calls = events.iter().filter(|event| event["kind"] != "configured");
        let found = Vec::from_iter(
            of_calls.map(|it| json!([it["kind"], it["data"][0], it["organization"]])),
        );
        same_events("the ledger", &found, &self.expected.lock())?;
        let financed = Vec::from_iter(events.iter().filter(|event| event["kind"] == "financed"));
        for event in &financed {
            require(event["data"][1]["rate"] == WINNING_RATE, || format!("a wrong rate: {event}"))?;
        }
        Ok(format!("{} financed, with one event for each acknowledged call", financed.len()))
    }
}

/// The events after the one with this id, as the command prints them.
pub(super) fn events(reader: &Organization, after: &str) -> Vec<Value> {
    let lines =
        reader.long_command("client", &format!("events invoices --after {after} --no-follow"));
    lines.succeeds().stdout.lines().map(|line| line.parse().expect("an event")).collect()
}

/// Fails with the first difference between the events that `holder` has and those that it should have.
pub(super) fn same_events(holder: &str, found: &[Value], expected: &[Value]) -> Result<(), String> {
    (0..found.len().max(expected.len())).try_for_each(|at| {
        let [found, expected] = [found, expected].map(|list| list.get(at).unwrap_or(&Value::Null));
        require(found == expected, || {
            format!("{holder} has the event {found} in place of {expected}")
        })
    })
}
