//! The code of the guide in `client-lib/src/lib.rs`, one module for each block.

mod connect {
    use conclave_client_lib::{Client, ClientError, ClientHome};

    #[tokio::main]
    async fn main() -> Result<(), ClientError> {
        let client = Client::connect(ClientHome::load("net/client0")?)?;
        let (entry, _) = client.get(b"ship/42").await?;
        println!("{entry:?}");
        client.close().await;
        Ok(())
    }
}

mod write {
    use conclave_client_lib::Swapped;
    use conclave_client_lib::{Client, ClientError};

    async fn example(client: Client) -> Result<(), ClientError> {
        let (version, committed) = client.put(b"ship/42", b"at sea").await?;
        println!("version {version}, in block {}", committed.height);

        match client.compare_and_swap(b"ship/42", Some(b"at sea"), b"in port").await?.0 {
            Swapped::Yes => println!("docked"),
            Swapped::No(found) => println!("somebody else was first: {found:?}"),
        }
        Ok(())
    }
}

mod keep_a_receipt {
    async fn example(
        client: conclave_client_lib::Client,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let (_, committed) = client.put(b"ship/42", b"unloaded").await?;
        if let Some(receipt) = committed.receipt() {
            std::fs::write("receipt.json", receipt)?;
        }
        Ok(())
    }
}

mod watch {
    use conclave_client_lib::WatchOptions;

    async fn example(
        client: conclave_client_lib::Client,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let mut watcher = client.watch(WatchOptions::prefix("ship/")).await?;
        loop {
            let changes = watcher.next().await?;
            for event in &changes.events {
                println!(
                    "{}: {:?} {}",
                    changes.revision,
                    event.kind,
                    event.entry.key.escape_ascii()
                );
            }
        }
    }
}

mod call_an_application {
    use conclave_client_lib::ApplicationError;

    async fn example(client: conclave_client_lib::Client) -> Result<(), ApplicationError> {
        let transfer = r#"{"transfer": {"from": "acme", "to": "globex", "amount": 30}}"#;
        match client.call_json("bank", transfer).await {
            Ok(paid) => println!("the balance is {}", paid.reply),
            // A refusal is as final as a reply, and has a receipt too.
            Err(ApplicationError::Refused(refused)) => println!("{}", refused.reply),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

mod unknown_outcome {
    use conclave_client_lib::ErrorKind;

    async fn example(client: conclave_client_lib::Client) {
        if let Err(error) = client.put(b"ship/42", b"sold").await {
            match error.kind() {
                ErrorKind::Unreachable | ErrorKind::NotSent | ErrorKind::Busy => {
                    println!("not written; try again");
                }
                ErrorKind::OutcomeUnknown => println!("perhaps written"),
                _ => println!("{error}"),
            }
        }
    }
}

mod idempotency_key {
    use conclave_client_lib::{ApplicationError, Client, Replied};

    async fn pay(
        client: &Client,
        invoice: &str,
        transfer: &str,
    ) -> Result<Replied<String>, ApplicationError> {
        let attempt = || client.call_json_once("bank", invoice, transfer);
        let unknown = match attempt().await {
            Err(error) if error.is_unknown() => error,
            known => return known,
        };
        for _ in 0..5 {
            match attempt().await {
                Ok(paid) => return Ok(paid),
                Err(ApplicationError::Refused(refused)) if refused.reply.is_of_application() => {
                    return Err(ApplicationError::Refused(refused));
                }
                // Only the application's own result settles the first attempt.
                Err(_) => {}
            }
        }
        Err(unknown)
    }
}
