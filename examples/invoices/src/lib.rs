//! Invoice financing. A supplier registers an invoice, its buyer accepts it, banks make sealed bids, and the supplier opens or
//! confirms the one that it takes. The ledger sees to it that at most one bank finances an invoice.

mod invoice;
mod steps;
mod upgrade;

pub use invoice::{Draft, Financing, Invoice, Status};
pub use steps::Step;
pub use upgrade::{InvoicesV2, QueryV2};

use conclave_application::{Application, Caller, Page, Refused, State, Table};
use serde::{Deserialize, Serialize};

const INVOICES: Table<Invoice> =
    Table::new("inv", &[("status", |it| Some(it.status.name().into()))]);

/// The invoices of a page, by default.
const PAGE_ROWS: usize = 1000;

/// The first version.
pub struct Invoices;

/// The settings, which the owners can change by a vote.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setup {
    /// The organizations that may bid.
    pub banks: Vec<String>,
}

/// A question.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Query {
    /// A page of the invoices with a status.
    List {
        /// The status.
        status: Status,
        /// The `next` of the page before.
        after: Option<String>,
        /// The most invoices; by default a thousand.
        limit: Option<usize>,
    },
}

/// The reply to a call or a query.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Reply {
    /// A step was taken.
    Done,
    /// Whether the migration has finished.
    Migrated(bool),
    /// Invoices.
    Page(Page<Invoice>),
}

impl Application for Invoices {
    const NAME: &str = "invoices";
    const VERSION: u32 = 1;
    type Setup = Setup;
    type Call = Step;
    type Query = Query;
    type Reply = Reply;

    fn deploy(state: &mut State<'_>, _: Option<u32>, setup: Setup) -> Result<(), Refused> {
        INVOICES.reindex(state, 0)?;
        Self::configure(state, setup)
    }

    fn configure(state: &mut State<'_>, setup: Setup) -> Result<(), Refused> {
        if let Some(unknown) = setup.banks.iter().find(|bank| !state.is_organization(bank)) {
            return Err(format!("{unknown} is not an organization").into());
        }
        state.put("banks", &setup.banks)?;
        state.emit("configured", &setup)
    }

    fn call(state: &mut State<'_>, caller: &Caller, step: Step) -> Result<Reply, Refused> {
        step.take(&INVOICES, state, caller)
    }

    fn query(state: &State<'_>, query: Query) -> Result<Reply, Refused> {
        let Query::List { status, after, limit } = query;
        let limit = limit.unwrap_or(PAGE_ROWS);
        INVOICES.page(state, "status", status.name(), after.as_deref(), limit).map(Reply::Page)
    }
}
