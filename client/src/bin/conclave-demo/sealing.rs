//! The step in which an organization seals a price for one partner. It runs the commands of docs/use/sealed.md.

use conclave_client::cli::for_demo::Cluster;
use conclave_client::cli::output::Failure;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

use super::commands::owner;
use super::data::SHIPMENT;
use super::slides;
use super::story::{ORGANIZATIONS, Story, wrong};

const PREFIX: &str = "deals/";
const PRICE: &str = "EUR 41,037.50";

/// The organization that seals the prefix, and the one for which it is sealed.
const SELLER: usize = 0;
const PARTNER: usize = 1;

impl Story {
    pub(super) async fn seal(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        let [seller, partner] = [SELLER, PARTNER].map(|id| ORGANIZATIONS[id]);
        self.stage.step(slides::SEAL, &format!("{seller} seals a price for one partner")).await?;
        let recipient = self.conclave(&["sealed", "recipient"], &owner(PARTNER)).await?;
        let recipient = self.save("partner.recipient", recipient.as_bytes())?;
        self.conclave(&["sealed", "create", PREFIX, &recipient.to_string_lossy()], &owner(SELLER))
            .await?;
        for id in [SELLER, PARTNER] {
            for file in ["client.toml", "key"] {
                let [from, to] =
                    [format!("client{id}"), client(id)].map(|it| PathBuf::from(self.path(&it)));
                let copied =
                    fs::create_dir_all(&to).and_then(|()| fs::copy(from.join(file), to.join(file)));
                copied.map_err(|error| wrong(format!("cannot make {}: {error}", to.display())))?;
            }
            self.conclave(&["sealed", "key", "--out", &self.path(&client(id))], &owner(id)).await?;
        }
        let key = format!("{PREFIX}{SHIPMENT}");
        self.conclave(&["put", &key, PRICE], &client(SELLER)).await?;
        self.stage.say(&format!("{seller} seals {PREFIX} for {partner}, and writes {key}"))?;

        let mut values = Vec::new();
        for (id, organization) in ORGANIZATIONS.into_iter().enumerate() {
            let value = self
                .conclave(&["get", PREFIX, "--prefix", "--print-value-only"], &client(id))
                .await?;
            if value != if [SELLER, PARTNER].contains(&id) { PRICE } else { "(sealed)" } {
                return Err(wrong(format!("{organization} reads {value:?}")));
            }
            self.stage.say(&format!("{organization:<24}{value}"))?;
            values.push((organization, value));
        }

        // The key's name is public, so finding it shows that the search works.
        let disks = |text: &str| {
            cluster.nodes.iter().filter(|it| contains(&it.data(), text.as_bytes())).count()
        };
        if disks(&key) == 0 || disks(PRICE) > 0 {
            return Err(wrong("the disks have the price, or lack its key".to_owned()));
        }
        self.stage.say("a search of all four disks finds the key's name, and not the price")?;

        let file = self.directory.join("disclosure.json").to_string_lossy().into_owned();
        self.conclave(&["receipt", "get", &key, "--disclose", "--out", &file], &client(PARTNER))
            .await?;
        let verify =
            ["receipt", "verify", &file, "--genesis", &self.path("genesis.toml"), "-w", "json"];
        let facts = self.conclave(&verify, "auditor").await?;
        if !serde_json::from_str::<Value>(&facts).is_ok_and(|it| it["disclosed"]["value"] == PRICE)
        {
            return Err(wrong(format!("the disclosure proves {facts}")));
        }
        self.stage.done(
            slides::sealed(&key, values),
            &format!("{partner} discloses this one price, and an auditor verifies it offline"),
        )
    }
}

/// The home from which an organization handles deals. A home with an encryption key withholds plain values, so it is not the one
/// that writes the rest of the story.
fn client(id: usize) -> String {
    if [SELLER, PARTNER].contains(&id) { format!("deals{id}") } else { format!("client{id}") }
}

/// Whether this file, or any file below this directory, has these bytes. A replica may remove files meanwhile.
fn contains(path: &Path, text: &[u8]) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| contains(&entry.path(), text)),
        Err(_) => fs::read(path).is_ok_and(|bytes| memchr::memmem::find(&bytes, text).is_some()),
    }
}
