//! `conclave view`: the console, a page on this machine that shows the cluster at work.
//!
//! | file            | what                                                            |
//! |-----------------|-----------------------------------------------------------------|
//! | `server`        | the guards and the list of routes                               |
//! | `site`          | the state of the routes, and the form of their replies          |
//! | `assets`        | embeds `page/`, which is all that the browser runs              |
//! | `feed`          | asks the replicas while a page is open, and sends it events     |
//! | `picture`       | combines their status for the verdict, the ring and the charts  |
//! | `replay`        | the messages of a write, and of a change of primary             |
//! | `recordings`    | keeps the replay of each step of a demonstration                |
//! | `timeline`      | puts these messages on one axis of time                         |
//! | `chain`         | the latest blocks with their signers                            |
//! | `signers`       | keeps to one set of signers for each block                      |
//! | `liars`         | fetches and verifies the evidence behind accusations            |
//! | `ledger*`       | keys, their changes and histories, blocks and receipts          |
//! | `difference`    | what changed between two versions of a value                    |
//! | `values`        | tells text from binary values                                   |
//! | `applications`  | deployments with their votes, and calls and queries             |
//! | `invocation`    | a call or a query, as the page sends it                         |
//! | `calls`         | keeps one idempotency key for an input until it has an outcome  |
//! | `tables`        | the rows of an application as a grid and as a file              |
//! | `members`       | organizations, clients and proposals, and an owner's vote       |
//! | `demonstration` | the story and the buttons of `conclave demo --view`             |
//!
//! All signatures are checked here and none in the browser.

mod applications;
mod assets;
mod call_form;
mod calls;
mod chain;
pub(in crate::cli) mod demonstration;
mod difference;
mod feed;
mod grid;
mod invocation;
mod ledger;
mod ledger_changes;
mod ledger_receipts;
mod liars;
mod members;
mod openings;
mod picture;
mod recordings;
mod replay;
mod server;
mod signers;
mod site;
mod tables;
mod timeline;
mod values;

use clap::Args;
use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::common::Common;
use super::common::visibility::Visibility;
use super::output::{Failure, print};
pub use server::Page;
use site::Owner;

/// Arguments of `view`.
#[derive(Debug, Args)]
#[command(after_help = "\
This client asks every replica and compares the replies, so that you see when one of them lies. Only this machine can open the \
page. Anybody on it who knows the printed address can read the page, and write with this client's key.

From another machine, forward the port (ssh -L 9000:127.0.0.1:8080 HOST), and open the printed address with localhost:9000 in \
place of its host and port.")]
pub(super) struct View {
    /// Where to serve the page; port 0 takes any that is free
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8080")]
    listen: SocketAddr,
    /// Opens the page in your browser, through a temporary file that only you can read. If a sandboxed browser cannot
    /// find that file, open the printed address yourself
    #[arg(long)]
    open: bool,
    /// The home of an owner, with whose key the screen Members approves proposals. Anybody who can open the page then
    /// has that owner's vote
    #[arg(long, value_name = "HOME")]
    owner: Option<PathBuf>,
    #[command(flatten)]
    visibility: Visibility,
}

impl View {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let mut page = Page::bind(self.listen).await?;
        let client = self.visibility.apply(common.connect_with_receipts()?);
        if let Some(home) = self.owner {
            let home = ClientHome::load(home)?;
            if home.genesis != *client.genesis() {
                return Err(Failure::invalid(
                    "the home of --owner belongs to another cluster than this client",
                ));
            }
            page.owner = Some(Owner { key: home.key.public(), client: Client::connect(home)? });
        }
        print(format!("{}\n", page.url()).as_bytes())?;
        if self.open {
            page.open()?;
        }
        tokio::select! {
            served = page.serve(client.clone(), None) => served?,
            // Open pages would go on showing keys and blocks that are gone.
            why = client.halted() => return Err(conclave_client_lib::ClientError::from(why).into()),
        }
        Ok(ExitCode::Ok)
    }
}
