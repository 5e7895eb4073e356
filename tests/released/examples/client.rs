//! The blocks about the client in `docs`, and the names that those pages and the guide mention without a block.

use bank::{Bank, Call, Query};
use conclave_client_lib::browse::Browser;
use conclave_client_lib::{
    ApplicationError, CallFailure, Client, ClientError, ClientHome, Committed, Fence, Lock,
    Replied, WatchError, WatchOptions, Watcher,
};
use conclave_consensus::execution::kv::call;
use conclave_consensus::receipt::{AnyReceipt, Demand, EndorsedReceipt};
use std::error::Error;
use std::time::Duration;

#[expect(unused_imports, reason = "the guide only links to these modules")]
use conclave_client_lib::{lease, lock, sealing};

fn home_with_a_passphrase(secret: String) -> Result<ClientHome, Box<dyn Error>> {
    use conclave_config::client_key::{self, KeyAccess, Passphrase};

    let access = KeyAccess { passphrase: Passphrase::new(secret), agent: None };
    let home = ClientHome::load_with("shop", |key| client_key::read(key, &access))?;
    Ok(home)
}

fn options(home: ClientHome) -> Result<Client, ClientError> {
    let client = Client::connect_without_receipts(home)?;
    Ok(client.with_timeout(Duration::from_secs(30)).with_sealed_for(["acme"]).clone())
}

async fn typed_calls(client: &Client) -> Result<(u64, u64), ApplicationError> {
    let transfer = Call::Transfer { from: "acme".into(), to: "globex".into(), amount: 30 };
    let paid = client.call_application::<Bank>(&transfer).await?;
    let balance = client.query_application::<Bank>(&Query::Balance("globex".into())).await?.reply;
    Ok((paid.reply, balance))
}

async fn json_calls(client: &Client) -> Result<(), Box<dyn Error>> {
    let _: Replied<String> = client.query_json("bank", r#""supply""#).await?;
    let found: Option<Replied<String>> = client.look_up_call("bank", "order-7").await?;
    let _ = found.filter(Replied::is_repeated).and_then(|it| it.position());
    client.events("invoices", None).await?;
    Browser::open(client).await?.value_proof(b"bank/supply").await?;
    Ok(())
}

async fn store_calls(client: &Client, read: &call::Call) -> Result<Watcher, CallFailure> {
    client.query(read).await?;
    client.watch(WatchOptions::prefix("ship/")).await
}

async fn next_changes(watcher: &mut Watcher) -> Result<(), WatchError> {
    watcher.next().await.map(drop)
}

fn strict_fence(fence: Fence, lock: &Lock, pin: &[u8]) -> Result<(), Box<dyn Error>> {
    let mut fence = fence.strict();
    fence.pin(pin)?;
    fence.admit(lock.receipt().ok_or("no receipt")?)?;
    Ok(())
}

async fn receipts(
    client: &Client,
    browser: &Browser,
    committed: &Committed,
    demand: &Demand,
) -> Result<(), Box<dyn Error>> {
    let json = String::from_utf8(committed.receipt().ok_or("no receipt")?)?;
    AnyReceipt::from_json(&json)?.verify(client.genesis(), &[])?;
    let mut endorsed = EndorsedReceipt::from_json(&json)?;
    browser.endorse(&mut endorsed).await?;
    browser.compare(&endorsed).await?;
    endorsed.verify(client.genesis(), &[], demand)?;
    Ok(())
}

/// The pages do not say where the types of these methods' arguments are.
fn names() {
    let _ = (Client::transact, Client::with_consistency, Client::with_wrap);
    let _ = (Browser::fetch_receipt, Browser::locate, Browser::past);
}
