//! Disclosures that a cheating writer would make. With `CONCLAVE_REWRITE=1` they are saved as vectors for the Python verifier.

use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::kv::{Operation, Transaction};
use conclave_protocol::receipt::{AnyReceipt, Disclosure};
use conclave_tests::{Setup, wait};
use std::fs;
use std::path::Path;

use super::start;

#[test]
fn a_value_that_its_own_request_has_undone_cannot_be_disclosed() {
    let cluster = start(Setup::default());
    let home = ClientHome::load(cluster.client_home(0)).expect("a home");
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::connect(home).expect("a client").with_timeout(wait::DEADLINE);
        let (client, key) = (client.with_envelopes(), b"deals/7".to_vec());
        let shown = client.seal(&key, b"410".to_vec()).await.expect("it has the key");
        let other = client.seal(&key, b"999".to_vec()).await.expect("it has the key");
        let opening =
            client.open(&key, &shown).await.expect("it has the key").expect("it is sealed");
        let put = |value: &Vec<u8>| Operation::Put { key: key.clone(), value: value.clone() };
        for (name, then) in [
            ("last", vec![put(&other), put(&shown)]),
            ("overwritten", vec![put(&shown), put(&other)]),
            ("deleted", vec![put(&shown), Operation::Delete { key: key.clone() }]),
        ] {
            let committed = client.transact(&Transaction { then, ..Transaction::default() }).await;
            let receipt = committed.expect("it is final").receipt().expect("PBFT has receipts");
            let proof =
                AnyReceipt::from_json(&String::from_utf8_lossy(&receipt)).expect("a receipt");
            let disclosure = Disclosure::new(proof, key.clone(), opening.clone());
            assert_eq!(disclosure.verify(client.genesis(), &[]).is_ok(), name == "last");
            if std::env::var_os("CONCLAVE_REWRITE").is_some() {
                let vectors =
                    Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors/disclosures/undone");
                fs::write(vectors.join(format!("{name}.json")), disclosure.to_json())
                    .expect("it exists");
                fs::copy(cluster.genesis(), vectors.join("genesis.toml")).expect("it exists");
            }
        }
        client.close().await;
    });
}
