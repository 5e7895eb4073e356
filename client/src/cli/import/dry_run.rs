//! `conclave import --dry-run`. It also works while the cluster is unreachable, and then checks only the file.

use conclave_client_lib::Client;
use conclave_client_lib::internal::transaction_bytes_max;
use conclave_client_lib::sealing::Seals;
use conclave_client_lib::text::{insert_bytes, thousands};
use conclave_config::ExitCode;
use conclave_config::home::seals_file::SealsFile;
use conclave_protocol::membership::Role;
use serde_json::{Map, json};

use super::input::{Input, InputOptions};
use super::{Import, key_column, leased_line};
use crate::cli::common::closed_prefixes::closed_prefixes;
use crate::cli::common::{Common, STATUS_TIMEOUT, closing, run_blocking};
use crate::cli::output::{Failure, Format, note, print, print_json};

impl Import {
    pub(super) async fn check_only(&self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect()?;
        let check = async {
            // Readers cannot be checked without the cluster.
            let asks =
                !self.visibility.sealed_for.readers.is_empty() || is_reachable(&client).await;
            self.check(asks.then_some(&client), common).await
        };
        closing(&client, Box::pin(check)).await.map(|()| ExitCode::Ok)
    }

    async fn check(&self, client: Option<&Client>, common: &Common) -> Result<(), Failure> {
        let reading = match client {
            Some(client) => InputOptions {
                closed: closed_prefixes(client).await?,
                ..self.reading_for(client).await?
            },
            None => self.reading_of_home(common)?,
        };
        let (file, options) = (self.file.clone(), reading.clone());
        let samples = run_blocking(move || Input::open(&file)?.check(&options)).await?;
        let unchecked = match client {
            None => Some(
                "the cluster has not replied to this key; the prefix and the seals are those that this home remembers",
            ),
            // Its home still serves to check a file.
            Some(client) if !is_writer(client).await? => {
                Some("this home is a reader's or an owner's, and cannot import")
            }
            Some(client) => self.check_can_write(client, &samples).await.map(|()| None)?,
        };
        let (records, source, first) =
            (samples.records, reading.key_source.get(), samples.first.as_deref());
        if common.format(Format::Simple) == Format::Json {
            let mut object = Map::new();
            object.insert("records".into(), records.into());
            object.insert("imported".into(), 0.into());
            object.insert("left_out_leased_keys".into(), samples.leased.into());
            object.insert("key_column".into(), key_column(source));
            object.insert("permissions_checked".into(), unchecked.is_none().into());
            if let Some(key) = first {
                insert_bytes(&mut object, "first_key", key);
                object.insert("seal".into(), json!(reading.seals.over(key).map(|it| &it.prefix)));
                object.insert("recipients".into(), json!(recipients(client, key).await?));
            }
            if let Some(key) = samples.by_seal().find(|it| reading.seals.over(it).is_none()) {
                insert_bytes(&mut object, "first_unsealed_key", key);
            }
            return print_json(&object.into());
        }
        print(
            format!(
                "{} records can be imported\n{}{}",
                thousands(records),
                self.key_line(source),
                leased_line(samples.leased)
            )
            .as_bytes(),
        )?;
        let others = samples.by_seal().filter(|it| Some(*it) != first).map(|it| ("another", it));
        for (which, key) in first.map(|it| ("the first", it)).into_iter().chain(others) {
            let readers = readers(client, &reading.seals, key).await?;
            note(&format!(
                "{which} key is {:?}, and {readers} could read its value",
                String::from_utf8_lossy(key)
            ));
        }
        match unchecked {
            None => note("the permissions were checked: this client may write all these keys"),
            Some(why) => note(&format!("the permissions were not checked, because {why}")),
        }
        Ok(())
    }

    fn reading_of_home(&self, common: &Common) -> Result<InputOptions, Failure> {
        let home = common.home()?;
        let (bytes_max, known) = (
            transaction_bytes_max(&home.genesis.limits),
            SealsFile::load(home.config.directories()[0], home.cluster)?,
        );
        let prefix = known.client.or(home.entry).map(|entry| entry.prefix).unwrap_or_default();
        self.reading(&prefix, (home.genesis.limits, known.list.into()), bytes_max)
    }
}

async fn is_reachable(client: &Client) -> bool {
    let rows = client.status_from_afar(STATUS_TIMEOUT).await.unwrap_or_default();
    let replied = rows.iter().filter(|it| it.status.is_ok()).count();
    replied >= client.genesis().faults().of(rows.len().max(1)).quorum()
}

async fn is_writer(client: &Client) -> Result<bool, Failure> {
    let of_genesis = || client.genesis().clients.iter().find(|it| it.key == client.key()).cloned();
    let entry = client.entry_of(client.key()).await?.or_else(of_genesis);
    Ok(entry.is_some_and(|it| it.role != Role::Reader))
}

/// The recipients of the seal over a key; `None` without a seal, or without the cluster.
async fn recipients(client: Option<&Client>, key: &[u8]) -> Result<Option<Vec<String>>, Failure> {
    let Some(client) = client else { return Ok(None) };
    Ok(client
        .generation(key)
        .await?
        .map(|it| it.recipients().map(|it| it.organization.clone()).collect()))
}

async fn readers(client: Option<&Client>, seals: &Seals, key: &[u8]) -> Result<String, Failure> {
    Ok(match (recipients(client, key).await?, seals.over(key)) {
        (Some(names), _) => format!("only {}", names.join(", ")),
        (None, Some(seal)) => format!("only the recipients of {:?}", seal.prefix),
        (None, None) => "every organization".to_owned(),
    })
}
