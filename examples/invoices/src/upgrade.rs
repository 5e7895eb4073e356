//! The second version, which lists overdue invoices. Its new index is built by a migration, beside the other calls.

use crate::{Invoice, Invoices, PAGE_ROWS, Query, Reply, Setup, Status, Step};
use conclave_application::{Application, Caller, Refused, State, Table};
use serde::{Deserialize, Serialize};

const INVOICES: Table<Invoice> = Table::new(
    "inv",
    &[("status", |it| Some(it.status.name().into())), ("due", |it| Some(it.due_ms.into()))],
);

/// The second version.
pub struct InvoicesV2;

/// A query of the second version.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum QueryV2 {
    /// A page of the invoices that are due, the oldest first.
    Due {
        /// The `next` of the page before.
        after: Option<String>,
        /// The most invoices; by default a thousand.
        limit: Option<usize>,
    },
    /// As in the first version.
    List {
        /// The status.
        status: Status,
        /// The `next` of the page before.
        after: Option<String>,
        /// The most invoices; by default a thousand.
        limit: Option<usize>,
    },
}

impl Application for InvoicesV2 {
    const NAME: &str = Invoices::NAME;
    const VERSION: u32 = 2;
    type Setup = Setup;
    type Call = Step;
    type Query = QueryV2;
    type Reply = Reply;

    fn deploy(state: &mut State<'_>, _: Option<u32>, setup: Setup) -> Result<(), Refused> {
        INVOICES.reindex(state, 0)?;
        Self::configure(state, setup)
    }

    fn configure(state: &mut State<'_>, setup: Setup) -> Result<(), Refused> {
        Invoices::configure(state, setup)
    }

    fn call(state: &mut State<'_>, caller: &Caller, step: Step) -> Result<Reply, Refused> {
        step.take(&INVOICES, state, caller)
    }

    fn query(state: &State<'_>, query: QueryV2) -> Result<Reply, Refused> {
        match query {
            QueryV2::Due { after, limit } => {
                let (due, limit) = (0..=state.time_ms(), limit.unwrap_or(PAGE_ROWS));
                INVOICES.page_between(state, "due", due, after.as_deref(), limit).map(Reply::Page)
            }
            QueryV2::List { status, after, limit } => {
                Invoices::query(state, Query::List { status, after, limit })
            }
        }
    }
}
