//! Fetches blocks, the past of keys, receipts, proofs of values and evidence from a running cluster, and checks them.
//!
//! A [`Browser`] returns each fact with a [`Mark`] that says how certain it is. The browser trusts no single
//! replica. It fetches contents from one replica, and checks them against headers that f+1 voters confirm or that the voters'
//! checkpoint proves. If the contents are wrong or incomplete, it tries the next replica, and finally the observers. Replicas
//! that were caught sending such contents are its [`Suspect`]s. If the home lists its own replicas, one of them must confirm
//! every header and state.
//!
//! ```no_run
//! # async fn example(client: conclave_client_lib::Client) -> Result<(), conclave_client_lib::browse::BrowseError> {
//! use conclave_client_lib::browse::{Browser, HistoryOptions};
//!
//! let mut browser = Browser::open(&client).await?;
//! let history = browser.history(b"shipment/7", HistoryOptions::default()).await?;
//! for change in &history.current {
//!     println!("{:?} in block {} ({})", change.change, change.position.height, change.mark);
//! }
//! # Ok(())
//! # }
//! ```

mod asking;
mod block;
mod children;
mod endorsing;
mod evidence;
mod extracts;
mod headers;
mod history;
mod moments;
mod observers;
mod past;
pub(crate) mod receipts;
mod state_proofs;

pub use block::{Block, BlockRequest, Signer};
pub use children::{Child, Children};
pub use conclave_client_core::header_claims::Mark;
pub use conclave_protocol::past::Moment;
pub use conclave_protocol::past::{Page as PastPage, Selection};
pub use conclave_protocol::types::RequestPosition;
pub use endorsing::{Comparison, Endorsement};
#[doc(hidden)]
pub use extracts::{ExtractPart, Extraction};
pub use history::{Change, EarlierLives, Gap, History, HistoryCursor, HistoryOptions};
pub use moments::Located;
pub use receipts::FetchedReceipt;
pub use state_proofs::Unanchored;

use crate::own_replicas;
use conclave_client_core::browser_core::BrowserCore;
use conclave_client_core::header_chain::HeaderChain;
use conclave_config::{ConfigError, ExitCode};
use conclave_crypto::Digest;
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::types::{ClientId, ReplicaId, Sequence};
use std::collections::BTreeMap;
use std::fmt;

use crate::client::Client;
use crate::error::ClientError;

/// The client that signed a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Author {
    /// Its key.
    pub client: ClientId,
    /// Its organization, which the genesis proves or the replicas name; `None` if neither knows the client, or if an
    /// owner may have sent the request.
    pub organization: Option<(String, Mark)>,
    /// In a history, the name that its organization gives it today, if any. No signature proves it.
    pub name: Option<String>,
    /// The current replica that has this key, if any. Replicas sign notices, and the votes that end leases.
    pub replica: Option<ReplicaId>,
    /// For a change that a deployment or a recovery made, the proposal on which the owners voted. `client` only cast the
    /// last vote, or submitted the rows.
    pub proposal: Option<Digest>,
    /// Whether the row was recovered from an earlier cluster, whose ledger says who wrote it.
    pub recovered: bool,
}

impl Author {
    fn of(client: ClientId) -> Self {
        let (organization, name, replica, proposal) = Default::default();
        Self { client, organization, name, replica, proposal, recovered: false }
    }
}

/// A replica whose reply contradicts what was proven or agreed. Its reply was not used. Replies are not signed, so
/// this proves nothing to a third party.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Suspect {
    /// The replica.
    pub member: Member,
    /// Its fault, as the end of a sentence, such as `left out version 3`.
    pub fault: String,
    /// The replica in words.
    name: String,
}

impl fmt::Display for Suspect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.fault)
    }
}

/// The reason why a [`Browser`] has no result. Its text is one sentence.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BrowseError {
    /// The client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The ledger has not reached this height, or the height is 0.
    #[error("there is no block {height}; {}", blocks_so_far(*.tip))]
    NoBlock {
        /// The height that was asked for.
        height: Sequence,
        /// The last block, as the replicas report it.
        tip: Option<Sequence>,
    },
    /// The key, version or evidence does not exist, and the text says which.
    #[error("{0}")]
    NotFound(String),
    /// Too few replicas gave a usable reply, and the text says why.
    #[error("{0}")]
    Unavailable(String),
}

impl BrowseError {
    /// The exit code of a process that ends with this error.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Client(error) => error.exit_code(),
            Self::NoBlock { .. } | Self::NotFound(_) => ExitCode::Error,
            Self::Unavailable(_) => ExitCode::Unreachable,
        }
    }
}

fn blocks_so_far(tip: Option<Sequence>) -> String {
    match tip {
        Some(Sequence(0)) => "the ledger has no blocks yet".to_owned(),
        Some(tip) => format!("the ledger ends at block {tip} so far"),
        None => "the first block is 1".to_owned(),
    }
}

/// A short visit to the ledger, such as one command or one request of a page. It remembers the members, clients and
/// headers that it has learned, so open a new one for the next visit.
#[derive(Debug)]
pub struct Browser {
    client: Client,
    core: BrowserCore,
    /// The connections to the observers; `None` until they are needed.
    observers: Option<BTreeMap<ReplicaId, Client>>,
    /// The headers that were last proven by a checkpoint.
    last_headers: Option<HeaderChain>,
    organizations: BTreeMap<ClientId, Option<(String, Mark)>>,
    suspects: Vec<Suspect>,
    /// Whether the visit is for an extract, which neither observers nor archives can give.
    needs_signatures: bool,
}

impl Browser {
    /// Finds the replicas that serve queries, and learns from them how the members changed.
    ///
    /// # Errors
    /// When no replica serves queries, none of the home's own replicas votes, or [the ledger went back](Client::ledger_went_back).
    pub async fn open(client: &Client) -> Result<Self, BrowseError> {
        if let Some(loss) = client.ledger_went_back() {
            return Err(ClientError::from(loss.clone()).into());
        }
        client.catch_up().await;
        let mut browser = Self::new(client).await?;
        browser.learn_epochs().await?;
        if let Some(why) = own_replicas::why_none_votes(&browser.core.chain, client.genesis()) {
            return Err(ClientError::from(ConfigError::Option(why)).into());
        }
        Ok(browser)
    }

    /// A browser with the members that the client knows.
    async fn new(client: &Client) -> Result<Self, BrowseError> {
        let genesis = client.genesis();
        let core =
            BrowserCore::new(client.epochs(), asking::members(client).await?, client.observes());
        let mark = core.at_best(Mark::Proven);
        let clients = genesis.clients.iter();
        let organizations =
            clients.map(|entry| (entry.key, Some((entry.organization.clone(), mark)))).collect();
        Ok(Self {
            client: client.clone(),
            core,
            observers: None,
            last_headers: None,
            organizations,
            suspects: Vec::new(),
            needs_signatures: false,
        })
    }

    /// The genesis of the client's home.
    #[must_use]
    pub fn genesis(&self) -> &Genesis {
        self.client.genesis()
    }

    /// The replicas that were caught omitting or inventing something so far, each with its first fault.
    #[must_use]
    pub fn suspects(&self) -> &[Suspect] {
        &self.suspects
    }
}
