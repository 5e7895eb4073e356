//! The blocks and names of `applications.md`, `business-process.md` and `secret-fields.md` in `docs/use`, joined into one application.

use conclave_application::{
    Application, Caller, Envelope, Opening, Page, Refused, Sandbox, State, Table, crypto,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

conclave_application::module!(Invoices);

const INVOICES: Table<Invoice> =
    Table::new("inv", &[("status", |it| Some(it.status.name().into()))]);

pub(super) struct Invoices;

#[derive(Serialize, Deserialize)]
pub(super) struct Setup {
    banks: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Step {
    Register { id: String, row: Invoice },
    Accept { id: String },
    Bid { id: String, rate: Envelope },
    Award { id: String, bank: String, opening: Opening },
}

#[derive(Serialize, Deserialize)]
pub(super) struct Query {
    status: Status,
    after: Option<String>,
    limit: usize,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Reply {
    Done,
    Page(Page<Invoice>),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Invoice {
    status: Status,
    bids: BTreeMap<String, Envelope>,
    rate: u32,
}

#[derive(Serialize, Deserialize)]
struct Status(String);

impl Status {
    fn name(&self) -> &str {
        &self.0
    }
}

impl Application for Invoices {
    const NAME: &str = "invoices";
    const VERSION: u32 = 1;
    const SOURCE: &[&str] = &[include_str!("application.rs")];
    const SAMPLES: &[&str] =
        &[r#"{"type":"bid","id":"text","rate":$envelope}"#, r#"{"type":"close","id":"text"}"#];
    type Setup = Setup;
    type Call = Step;
    type Query = Query;
    type Reply = Reply;

    fn deploy(state: &mut State<'_>, _previous: Option<u32>, setup: Setup) -> Result<(), Refused> {
        let _has_finished: bool = INVOICES.reindex(state, 0)?;
        Self::configure(state, setup)
    }

    fn configure(state: &mut State<'_>, setup: Setup) -> Result<(), Refused> {
        if let Some(unknown) = setup.banks.iter().find(|bank| !state.is_organization(bank)) {
            return Err(format!("{unknown} is not an organization").into());
        }
        state.put("banks", &setup.banks)?;
        state.emit("configured", &setup)
    }

    fn call(state: &mut State<'_>, caller: &Caller, call: Step) -> Result<Reply, Refused> {
        match call {
            Step::Register { id, row } => INVOICES.insert(state, &id, &row)?,
            Step::Accept { id } => state.emit("accepted", &(id, ()))?,
            Step::Bid { id, rate } => {
                let id = id.as_str();
                rate.check(caller, id)?;
                if !rate.prefix.starts_with(&caller.organization) {
                    return Err("the bid is sealed for others".into());
                }
            }
            Step::Award { id, bank, ref opening } => {
                INVOICES.update(state, &id, |invoice| {
                    let rate =
                        invoice.bids.get(&bank).ok_or("this bank has not bid")?.open(opening)?;
                    invoice.rate = rate;
                    Ok(())
                })?;
            }
        }
        Ok(Reply::Done)
    }

    fn query(state: &State<'_>, Query { status, after, limit }: Query) -> Result<Reply, Refused> {
        INVOICES.page(state, "status", status.name(), after.as_deref(), limit).map(Reply::Page)
    }

    fn check(_state: &State<'_>) -> Result<(), Refused> {
        Ok(())
    }
}

fn rows(state: &mut State<'_>) -> Result<(), Refused> {
    let _: Option<u64> = state.get("supply")?;
    let _: Vec<(String, u64)> = state.list("accounts/")?;
    let _: Vec<(String, u64)> = state.range("a", Some("b"), 10)?;
    let _: (u64, u64) = (state.height(), state.time_ms());
    state.delete("supply")?;

    let _: Option<Invoice> = INVOICES.get(state, "acme/7")?;
    let _: Option<Invoice> = INVOICES.remove(state, "acme/7")?;
    let page = INVOICES.page_between(state, "due", 0..=9, None, 10)?;
    INVOICES.page_between(state, "due", 0..=9, page.next(), 10).map(drop)
}

fn is_signed(key: &[u8], document: &[u8], signature: &[u8]) -> bool {
    crypto::verify_ed25519(key, &crypto::sha256(document), signature)
}

fn sandboxes(setup: fn() -> Setup, query: Query) -> Result<Reply, Refused> {
    let mut sandbox = Sandbox::<Invoices>::built(&["Bank"], setup())?;
    let (rate, _opening): (Envelope, Opening) = Envelope::for_test("Bank", "acme/7", &150);
    sandbox.call(&Caller::of("Bank"), Step::Bid { id: "acme/7".into(), rate })?;

    Sandbox::<Invoices>::deploy(&["Bank"], setup())?.upgrade::<Invoices>(setup())?;
    let old = Sandbox::<Invoices>::built_from("invoices.wasm", &["Bank"], setup())?;
    old.upgrade_from::<Invoices>("invoices-2.wasm", setup())?.query(query)
}
