//! Watches, leases, locks and elections with the library. Each example is a file of its own:
//!
//! ```sh
//! cargo run --release --example coordination -- net/client0 watch|lease|lock|election
//! ```

mod election;
mod lease;
mod lock;
mod watch;

use conclave_client_lib::{Client, ClientHome};
use std::error::Error;

const USAGE: &str = "expected HOME and one of watch, lease, lock and election";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [home, example] = arguments.as_slice() else { return Err(USAGE.into()) };
    let client = Client::connect(ClientHome::load(home)?)?;
    let ended = match example.as_str() {
        "watch" => watch::run(&client).await,
        "lease" => lease::run(&client).await,
        "lock" => lock::run(&client).await,
        "election" => election::run(&client).await,
        _ => Err(USAGE.into()),
    };
    client.close().await;
    ended
}
