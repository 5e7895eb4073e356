//! Payments in the bank. Each goes to an account of its own, whose balance shows how often it has happened.

use super::{Load, Workers};
use crate::siege::consortium::organization::Organization;
use crate::siege::consortium::verdict::{Verdict, require};
use crate::siege::consortium::world::{CARRIER, CUSTOMS, FOUNDERS, HARBOR, INSURER, World};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const MODULE: &[u8] = include_bytes!("../../../../../examples/modules/bank.wasm");
const ACCOUNTS: &str = "bank/accounts/";
const OPENING_BALANCE: u64 = 1_000_000_000;
const AMOUNT: u64 = 7;

/// The founders that pay through their gateways, each with its threads and its pause in milliseconds.
const RATES: [(usize, usize, u64); 4] =
    [(HARBOR, 3, 150), (CARRIER, 1, 500), (CUSTOMS, 1, 2_000), (INSURER, 1, 8_000)];
/// One in so many payments asks for a receipt, and another one is sent twice.
const SAMPLE: u64 = 16;

#[derive(Default)]
pub(crate) struct Payments {
    /// All money that the owners have issued.
    pub(crate) issued: Mutex<u64>,
    /// The accounts of the acknowledged payments.
    pub(crate) paid: Mutex<BTreeSet<String>>,
    /// Both responses to each payment that was sent again after its acknowledgement.
    pub(crate) repeats: Mutex<Vec<[Value; 2]>>,
    /// For each payment that asked a gateway for a receipt, the reason why it got none, or null.
    pub(crate) receipt_errors: Mutex<Vec<Value>>,
}

impl Load for Payments {
    fn prepare(&self, world: &mut World) {
        let opening = BTreeMap::from(FOUNDERS.map(|name| (name, OPENING_BALANCE)));
        world.deploy(HARBOR, &format!("deploy bank 1 --setup '{}'", json!(opening)), MODULE);
        *self.issued.lock() = opening.values().sum();
    }

    fn start(self: Arc<Self>, world: &World, workers: &mut Workers) {
        let has_receipts = world.faults.replicas_may_lie();
        for (index, threads, pause_ms) in RATES {
            let payee = FOUNDERS[(index + 1) % FOUNDERS.len()];
            for thread in 0..threads {
                let (this, payer) = (Arc::clone(&self), world.organization(index));
                workers.repeat(pause_ms, move |round| {
                    let account = format!("{payee}/{thread}-{round}");
                    let wants_receipt = has_receipts && round % SAMPLE == 0;
                    let first = pay(&payer, &account, wants_receipt);
                    this.receipt_errors
                        .lock()
                        .extend(wants_receipt.then(|| first["receipt_error"].clone()));
                    if round % SAMPLE == 1 {
                        let second = pay(&payer, &account, false);
                        this.repeats.lock().push([first, second]);
                    }
                    this.paid.lock().insert(account);
                });
            }
        }
        // The command has to get through every step by itself. Every other one has an idempotency key, and is run twice.
        let payer = world.organization(INSURER);
        workers.repeat(3_000, move |round| {
            let account = format!("Harbor/command-{round}");
            let receipt = if has_receipts {
                format!("--receipt ../receipts/command-{round}")
            } else {
                String::new()
            };
            let call = format!("call bank '{}' {receipt} -w json", transfer(&payer, &account));
            if round % 2 == 0 {
                payer.command(&call).succeeds();
            } else {
                let keyed = format!("{call} --idempotency-key {account}");
                let results = [(); 2].map(|()| payer.command(&keyed).succeeds().json());
                self.repeats.lock().push(results);
            }
            self.paid.lock().insert(account);
        });
    }

    fn check(&self, world: &World) -> Vec<(&'static str, Verdict)> {
        let entries = world.organization(HARBOR).entries(ACCOUNTS);
        let balances = BTreeMap::from_iter(entries.iter().map(|entry| {
            let [key, value] = ["key", "value"].map(|field| entry[field].as_str().expect("text"));
            (&key[ACCOUNTS.len()..], value.parse().expect("a balance"))
        }));
        vec![
            ("money", self.adds_up(&balances)),
            ("payments", self.happened_once(&balances)),
            ("repeats", self.repeats_agree()),
            ("gateways", self.have_receipts()),
        ]
    }
}

impl Payments {
    fn adds_up(&self, balances: &BTreeMap<&str, u64>) -> Verdict {
        let (held, issued) = (balances.values().sum::<u64>(), *self.issued.lock());
        require(held == issued, || format!("the accounts hold {held}, but {issued} were issued"))?;
        Ok(format!("adds up to {issued}"))
    }

    fn happened_once(&self, balances: &BTreeMap<&str, u64>) -> Verdict {
        let paid = self.paid.lock();
        for account in paid.iter() {
            let balance = balances.get(account.as_str()).copied().unwrap_or(0);
            require(balance == AMOUNT, || format!("{account} got {balance} instead of {AMOUNT}"))?;
        }
        // Each payment was retried until it was acknowledged, so there can be no others.
        require(balances.len() == paid.len() + FOUNDERS.len(), || {
            "there is a payment that nobody made".to_owned()
        })?;
        Ok(format!("{} acknowledged, and each happened once", paid.len()))
    }

    /// A gateway's short timeout may pass between a result and its receipt, but not most of the time.
    fn have_receipts(&self) -> Verdict {
        let all = self.receipt_errors.lock();
        let missing = Vec::from_iter(all.iter().filter(|it| !it.is_null()));
        require(2 * missing.len() <= all.len(), || {
            format!("most receipts are missing: {}", missing[0])
        })?;
        Ok(format!("{} of {} receipts came in time", all.len() - missing.len(), all.len()))
    }

    fn repeats_agree(&self) -> Verdict {
        let repeats = self.repeats.lock();
        for [first, second] in repeats.iter() {
            let is_same = ["position", "reply"].iter().all(|field| first[field] == second[field]);
            require(is_same && second["repeated"] == true, || {
                format!("{first} was repeated as {second}")
            })?;
        }
        Ok(format!("{} payments that were sent again got their first result", repeats.len()))
    }
}

/// Pays through the gateway, with the account as the idempotency key, and returns the response.
fn pay(payer: &Organization, account: &str, wants_receipt: bool) -> Value {
    let route =
        format!("applications/bank/call{}", if wants_receipt { "?receipt=quick" } else { "" });
    let response =
        payer.post(&route, Some(account), &transfer(payer, account)).expect("the funds suffice");
    if wants_receipt && response["receipt_error"].is_null() {
        let file = payer.workstation.path(&format!("../receipts/{}", account.replace('/', "-")));
        std::fs::write(file, response["receipt"].to_string()).expect("our own directory");
    }
    response
}

fn transfer(payer: &Organization, account: &str) -> Value {
    json!({"transfer": {"from": payer.name, "to": account, "amount": AMOUNT}})
}
