//! Transfers of the example bank, by the library and by the gateway's JSON, and puts beside its most expensive calls.

use conclave_client::cli::for_demo::Loops;
use conclave_client::{ApplicationError, Client};
use futures_util::future::try_join_all;
use serde_json::json;
use std::net::SocketAddr;

use super::figures::Sample;
use super::grpc::Error;
use super::http::Connection;
use super::plan::Load;

const MODULE: &[u8] = include_bytes!("../../../examples/modules/bank.wasm");

/// The opening balances, which no run uses up.
pub(super) const SETUP: &str = r#"{"acme":1000000000}"#;

/// Only its deployment ends.
const ENDLESS: &str = r#"(module
    (import "conclave" "finish" (func $finish (param i32 i32 i32)))
    (memory (export "memory") 1)
    (func (export "run") (param $kind i32)
        (loop (br_if 0 (local.get $kind)))
        (call $finish (i32.const 0) (i32.const 0) (i32.const 0))))"#;

/// The module that is deployed as the bank; `None` for native code.
pub(super) fn module(load: Load) -> Option<Vec<u8>> {
    let endless = (load == Load::Endless).then(|| wat::parse_str(ENDLESS).expect("our own text"));
    endless.or((load == Load::Module).then(|| MODULE.to_vec()))
}

/// Measures the puts of `writer`, while `crowd` keeps 64 payrolls in flight that use about all fuel of a call.
pub(super) async fn puts_beside(
    writer: &Client,
    crowd: &Client,
    loops: &Loops,
) -> Result<Sample, Error> {
    let caller = async |caller| {
        for round in 0_u64.. {
            let to =
                Vec::from_iter((0..1300).map(|payee| format!("acme/{caller}.{round}.{payee}")));
            let call = json!({"payroll": {"from": "acme", "to": to, "amount": 0}}).to_string();
            if let Err(error) = crowd.call_json("bank", &call).await
                && !matches!(error, ApplicationError::Refused(_))
            {
                return Err(error);
            }
        }
        Ok(())
    };
    let put =
        async |value: String| Ok(writer.put(b"globex/key", value.as_bytes()).await.map(drop)?);
    tokio::select! {
        Err(error) = try_join_all((0..64).map(caller)) => Err(error.into()),
        sample = run(vec![put], loops) => sample,
    }
}

pub(super) async fn by_library(client: &Client, loops: &Loops) -> Result<Sample, Error> {
    let caller = |_| async |call: String| Ok(client.call_json("bank", &call).await.map(drop)?);
    run((0..loops.clients).map(caller).collect(), loops).await
}

pub(super) async fn by_json(gateway: SocketAddr, loops: &Loops) -> Result<Sample, Error> {
    let mut callers = Vec::new();
    for _ in 0..loops.clients {
        let mut connection = Connection::open(gateway).await?;
        callers.push(async move |call| {
            connection.post("/conclave/v1/applications/bank/call", call).await.map(drop)
        });
    }
    run(callers, loops).await
}

/// Each transfer opens an account.
async fn run<C: AsyncFnMut(String) -> Result<(), Error>>(
    callers: Vec<C>,
    loops: &Loops,
) -> Result<Sample, Error> {
    let client = |mut call: C| {
        async move |to: u64| {
            call(format!(r#"{{"transfer":{{"from":"acme","to":"globex/{to}","amount":1}}}}"#)).await
        }
    };
    Ok(Sample::of(&loops.record(callers.into_iter().map(client)).await?)?)
}
