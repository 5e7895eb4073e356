//! An owner gives a client its organization's encryption keys, and the seals that it trusts.

use conclave_client_core::secrets::{SealOwner, descends};
use conclave_config::ConfigError;
use conclave_config::client_key::{self, Passphrase};
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::encryption_keys::{self, EncryptionKeys};
use conclave_config::home::home_keys::HomeKeys;
use conclave_config::home::node_config;
use conclave_config::home::seals_file::SealsFile;
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::seals::{Generation, Seal};
use conclave_protocol::membership::ClientEntry;
use conclave_protocol::types::ClientId;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;
use crate::governance::GovernError;

/// The result of [`Client::hand_out`].
#[derive(Debug)]
pub struct HandedOut {
    /// The key files.
    pub files: Vec<PathBuf>,
    /// The prefixes of which the client remembers a generation that the owner's does not follow from. It keeps that memory.
    pub disputed: Vec<String>,
}

#[doc(hidden)]
impl Client {
    /// Writes the encryption keys of this owner's organization into a client's home, former ones too, with the seals that this
    /// home trusts. The client goes back to an earlier generation only if the owner has signed or accepted that.
    ///
    /// If that home has a passphrase, the keys get it too. It is asked for as [`client_key::read`] does, unless it is given.
    ///
    /// # Errors
    /// As [`Self::recipient`], when the home belongs to a node, to a revoked client or to another organization's, when its passphrase is missing
    /// or wrong, and when a file cannot be written.
    pub async fn hand_out(
        &self,
        home: &Path,
        passphrase: Option<&Passphrase>,
    ) -> Result<HandedOut, GovernError> {
        let owner = self.ownership().await?;
        let entry = self.check_home(home, &owner).await?;
        let keys = self.all_keys(&owner).await?;
        self.check_removals().await?;
        let (directory, given) = (home.to_owned(), passphrase.cloned());
        // A passphrase may have to be typed.
        let write = move || -> Result<Vec<_>, ConfigError> {
            let passphrase =
                HomeKeys::of(&directory)?.passphrase_for(keys.keys().copied(), given)?;
            let write = |(number, key): (u32, Arc<_>)| {
                encryption_keys::write(&directory, (number, &key), passphrase.as_ref())
            };
            keys.into_iter().map(write).collect()
        };
        let written = tokio::task::spawn_blocking(write).await.map_err(|_| ClientError::Stopped)?;
        let files = written.map_err(ClientError::from)?;
        Ok(HandedOut { files, disputed: self.hand_on_trust(home, entry).await? })
    }

    /// The present key, and each earlier one that can read anything, by their numbers.
    async fn all_keys(
        &self,
        owner: &SealOwner,
    ) -> Result<BTreeMap<u32, Arc<EncryptionKey>>, ClientError> {
        let ((own, key), cluster) = (self.own_recipient(owner, false)?, self.cluster());
        let mut all = BTreeMap::from([(own.value.number, Arc::new(key))]);
        for prefix in owner.seals.prefixes.iter().map(|it| it.prefix.as_bytes()) {
            let Some(newest) = self.generation(prefix).await? else { continue };
            let name = owner.organization.clone();
            if newest.recipients().any(|it| it.organization == name) {
                // This advances what the home trusts, which the client inherits.
                self.with_secrets(&[prefix], Instant::now(), |_| Ok(())).await?;
            }
            let earlier =
                self.before_takeovers(&newest, Consistency::Linearizable, Instant::now()).await?;
            let find = move |keys: &mut EncryptionKeys| {
                let mut found = Vec::new();
                for generation in earlier.iter().chain([&newest]) {
                    for it in generation.recipients().filter(|it| it.organization == name) {
                        found.extend(keys.of(it, &cluster)?.map(|key| (it.number, key)));
                    }
                    found.extend(
                        generation
                            .former_keys
                            .iter()
                            .filter_map(|it| Some((it.number, keys.former(it, &cluster)?))),
                    );
                }
                Ok(found)
            };
            all.extend(self.with_keys(find).await?.map_err(ClientError::Invalid)?);
        }
        Ok(all)
    }

    /// Returns the prefixes for which the client keeps another generation than the ledger has.
    async fn hand_on_trust(
        &self,
        home: &Path,
        entry: Option<ClientEntry>,
    ) -> Result<Vec<String>, ClientError> {
        let (own, theirs) = (self.seal_state().file()?, SealsFile::load(home, self.cluster())?);
        let trusted = Vec::from_iter(self.seal_state().keyring.read().trusted().cloned());
        let (mut handed, mut disputed) = (Vec::new(), Vec::new());
        for seal in trusted {
            let is_vouched = is_vouched(&seal, self.key(), &own, &theirs);
            match theirs.trusted.values().find(|it| it.overlaps(seal.prefix.as_bytes())) {
                Some(known) if !is_vouched && !self.descends(&seal, known).await? => {
                    disputed.extend(
                        (self.known_seals().get(&known.prefix) != Some(known))
                            .then_some(seal.prefix),
                    );
                }
                Some(_) | None => handed.push(seal),
            }
        }
        SealsFile::update(home, self.cluster(), |file| {
            handed.iter().for_each(|it| file.inherit(it, own.accepted.get(&it.prefix)));
            file.client = entry;
        })?;
        Ok(disputed)
    }

    async fn descends(&self, seal: &Seal, earlier: &Seal) -> Result<bool, ClientError> {
        let mut links = Vec::new();
        for number in (earlier.generation.saturating_add(1)..=seal.generation).rev() {
            let found = self
                .old_generation(&seal.prefix, number, Consistency::Linearizable, Instant::now())
                .await?;
            let Some(generation) = found else { break };
            links.push((generation.fingerprint(), generation.previous));
        }
        Ok(descends(seal, earlier, &links))
    }

    /// Refuses to pass on an accepted seal that has a recipient whom this owner has removed, as after a restore from backups.
    async fn check_removals(&self) -> Result<(), ClientError> {
        let file = self.seal_state().file()?;
        for (prefix, _) in file.removed.iter().filter(|(_, it)| !it.is_empty()) {
            let newest = self.generation(prefix.as_bytes()).await?;
            if let Some(back) = newest.as_ref().and_then(|it| readmitted(it, self.key(), &file)) {
                return Err(ClientError::Invalid(format!(
                    "this owner has removed {back:?} from {prefix:?}, but the ledger has lost that, as after a restore from backups; run \
                     `conclave sealed remove` again before any client writes there"
                )));
            }
        }
        Ok(())
    }

    /// Refuses the home of a node, of a revoked client, and of another organization's. Returns the entry of its client, if it has one.
    async fn check_home(
        &self,
        home: &Path,
        owner: &SealOwner,
    ) -> Result<Option<ClientEntry>, ClientError> {
        let whose = if let Ok(config) = ClientConfig::load(home) {
            let Ok(key) = client_key::public(&config.key) else { return Ok(None) };
            let entry = self.entry_as(Consistency::Linearizable, key).await?;
            let remembered = SealsFile::load(home, self.cluster())?.client;
            let was_added =
                self.genesis().clients.iter().chain(&remembered).any(|it| it.key == key);
            let Some(whose) = owner.stranger(entry.as_ref(), was_added) else { return Ok(entry) };
            whose
        } else if home.join(node_config::FILE_NAME).exists() {
            "a node, which needs no encryption key".to_owned()
        } else {
            return Ok(None);
        };
        let why = format!(
            "{} is the home of {whose}; give the key only to clients of {:?}",
            home.display(),
            owner.organization
        );
        Err(ClientError::Invalid(why))
    }
}

/// Whether an owner has signed or accepted this seal, so that a client may go back to it. An acceptance that the client has had
/// before says nothing about what it has seen since.
pub(super) fn is_vouched(
    seal: &Seal,
    owner: ClientId,
    own: &SealsFile,
    theirs: &SealsFile,
) -> bool {
    let is_news = |it: &Seal| {
        it.fingerprint == seal.fingerprint || theirs.accepted.get(&seal.prefix) != Some(it)
    };
    seal.signer == owner || own.accepted.get(&seal.prefix).is_some_and(is_news)
}

/// An organization that the owner has removed, and that is a recipient again in a generation that it has signed and accepted.
pub(super) fn readmitted<'a>(
    newest: &'a Generation,
    owner: ClientId,
    file: &SealsFile,
) -> Option<&'a String> {
    let (accepted, removed) =
        file.accepted.get(&newest.prefix).zip(file.removed.get(&newest.prefix))?;
    let is_own = newest.signer == owner && newest.fingerprint() == accepted.fingerprint;
    newest.recipients().map(|it| &it.organization).find(|it| is_own && removed.contains(*it))
}
