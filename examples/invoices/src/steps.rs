//! The rules. Each step emits one event for each invoice that it changes, with the invoice's id first.

use crate::{Draft, Financing, Invoice, Reply, Status};
use conclave_application::{Caller, Envelope, Opening, Refused, State, Table};
use serde::{Deserialize, Serialize};

/// The digits of the envelope of any rate. With longer ones, a bank could make an invoice too large for all others.
const SEALED_DIGITS_MAX: usize = 304;

/// A step in the life of invoices.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// A supplier registers invoices.
    Register(Vec<Draft>),
    /// A buyer accepts the invoices with these ids.
    Accept(Vec<String>),
    /// A bank offers a rate, which is sealed for the supplier.
    Bid {
        /// The invoice.
        id: String,
        /// The envelope of a [rate](Financing::rate), about that id.
        rate: Envelope,
    },
    /// The supplier takes a bid. The others stay sealed.
    Award {
        /// The invoice.
        id: String,
        /// The bank.
        bank: String,
        /// The opening of its bid.
        opening: Opening,
    },
    /// The supplier takes a bid without publishing its rate. The rules cannot read the rate, so it counts only by this word of its
    /// other reader.
    Confirm {
        /// The invoice.
        id: String,
        /// The bank. It bids only once, so its name says which envelope the supplier has read.
        bank: String,
    },
    /// Adds so many invoices to the indexes of an upgrade. Anybody repeats it until the reply is true.
    Migrate(usize),
}

impl Step {
    pub(crate) fn take(
        self,
        invoices: &Table<Invoice>,
        state: &mut State<'_>,
        caller: &Caller,
    ) -> Result<Reply, Refused> {
        let own = &caller.organization;
        match self {
            Self::Register(drafts) => {
                drafts.into_iter().try_for_each(|it| register(invoices, state, own, it))?
            }
            Self::Accept(ids) => ids.iter().try_for_each(|id| accept(invoices, state, own, id))?,
            Self::Bid { id, rate } => bid(invoices, state, caller, &id, &rate)?,
            Self::Award { id, bank, opening } => {
                finance(invoices, state, own, &id, (bank, Some(&opening)))?
            }
            Self::Confirm { id, bank } => finance(invoices, state, own, &id, (bank, None))?,
            Self::Migrate(count) => return invoices.reindex(state, count).map(Reply::Migrated),
        }
        Ok(Reply::Done)
    }
}

fn register(
    invoices: &Table<Invoice>,
    state: &mut State<'_>,
    own: &str,
    draft: Draft,
) -> Result<(), Refused> {
    let Draft { number, buyer, amount, due_ms, document } = draft;
    require(state.is_organization(&buyer), "the buyer is not an organization")?;
    let is_digest = document.len() == 64 && document.bytes().all(|it| it.is_ascii_hexdigit());
    require(is_digest, "a document's SHA-256 has 64 hexadecimal digits")?;
    // An event that a partner's database cannot store would stop its mirror.
    require(i64::try_from(amount.max(due_ms)).is_ok(), "a number is too large")?;
    let (supplier, status, bids) = (own.to_owned(), Status::Registered, [].into());
    let invoice =
        Invoice { supplier, buyer, amount, due_ms, document, status, bids, financing: None };
    let id = format!("{own}/{number}");
    invoices.insert(state, &id, &invoice)?;
    state.emit("registered", &(id, invoice))
}

fn accept(
    invoices: &Table<Invoice>,
    state: &mut State<'_>,
    own: &str,
    id: &str,
) -> Result<(), Refused> {
    let now_ms = state.time_ms();
    invoices.update(state, id, |invoice| {
        require(invoice.buyer == own, "only its buyer accepts an invoice")?;
        invoice.require(Status::Registered, now_ms)?;
        invoice.status = Status::Accepted;
        Ok(())
    })?;
    state.emit("accepted", &(id, ()))
}

fn bid(
    invoices: &Table<Invoice>,
    state: &mut State<'_>,
    caller: &Caller,
    id: &str,
    rate: &Envelope,
) -> Result<(), Refused> {
    let (banks, now_ms) = (state.get::<Vec<String>>("banks")?.unwrap_or_default(), state.time_ms());
    require(banks.contains(&caller.organization), "only the listed banks may bid")?;
    require(rate.sealed.len() <= SEALED_DIGITS_MAX, "the bid is too large")?;
    rate.check(caller, id)?;
    invoices.update(state, id, |invoice| {
        invoice.require(Status::Accepted, now_ms)?;
        let prefix = format!("{}/{}/", rate.by, invoice.supplier);
        require(rate.prefix == prefix, "a bid is sealed under BANK/SUPPLIER/")?;
        require(invoice.bids.insert(rate.by.clone(), rate.clone()).is_none(), "a bank bids once")
    })?;
    state.emit("bid", &(id, rate))
}

fn finance(
    invoices: &Table<Invoice>,
    state: &mut State<'_>,
    own: &str,
    id: &str,
    (bank, opening): (String, Option<&Opening>),
) -> Result<(), Refused> {
    let now_ms = state.time_ms();
    let invoice = invoices.update(state, id, |invoice| {
        require(invoice.supplier == own, "only its supplier awards an invoice")?;
        invoice.require(Status::Accepted, now_ms)?;
        let bid = invoice.bids.get(&bank).ok_or("this bank has not bid")?;
        let rate = opening.map(|opening| bid.open(opening)).transpose()?;
        invoice.bids.retain(|bidder, _| *bidder == bank && rate.is_none());
        invoice.status = Status::Financed;
        invoice.financing = Some(Financing { bank, rate });
        Ok(())
    })?;
    state.emit("financed", &(id, invoice.financing))
}

fn require(holds: bool, otherwise: &str) -> Result<(), Refused> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}
