//! The files `encryption-key.NUMBER`, with which a client reads the values that were sealed for its organization.
//!
//! Each is an ordinary [key file](crate::client_key), and has the [home's passphrase](super::home_keys). An owner needs none for the keys that it has made
//! itself, since those follow from its own key.

use crate::client_key::{self, Passphrase};
use crate::error::ConfigError;
use crate::files::create_private_directory;
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_crypto::envelope::Secret;
use conclave_crypto::{Digest, PublicKey, SecretKey};
use conclave_protocol::governance::seals::{FormerKey, Generation, Recipient};
use conclave_system::files::Stamp;
use std::collections::BTreeMap;
use std::fs;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The name of each file, before its number.
pub const FILE_PREFIX: &str = "encryption-key.";

/// Why a key in an agent is of no use here.
pub const IN_AGENT: &str =
    "this key is in ssh-agent, from which no encryption key can be derived; use the key's own file";

/// The pause before a file with a [fault](EncryptionKeys::fault) is read again.
const RETRY: Duration = Duration::from_secs(5);

/// The encryption keys of a home. Each file is read once, so that its passphrase is asked for once.
#[derive(Debug)]
pub struct EncryptionKeys {
    directories: Vec<PathBuf>,
    /// The home's own key, which may be an owner's.
    own: SecretKey,
    /// The passphrase with which that key was opened.
    passphrase: Option<Passphrase>,
    /// The files by their numbers, as they were last listed.
    files: BTreeMap<u32, KeyFile>,
}

#[derive(Debug)]
struct KeyFile {
    path: PathBuf,
    stamp: Option<Stamp>,
    /// Its public key and whether it has a passphrase, which take no passphrase to read.
    header: Option<(PublicKey, bool)>,
    listed: Instant,
    /// The passphrase of the home's own key.
    passphrase: Option<Passphrase>,
    content: Option<Result<Arc<EncryptionKey>, String>>,
}

impl EncryptionKeys {
    /// The keys in these directories, and those that follow from `own`. Nothing is read yet.
    #[must_use]
    pub fn new(directories: &[&Path], own: SecretKey) -> Self {
        let directories = directories.iter().map(|it| it.to_path_buf()).collect();
        Self {
            directories,
            passphrase: Passphrase::of_opened(own.public()),
            own,
            files: BTreeMap::new(),
        }
    }

    /// Lists the files again, and returns whether any has come, gone or changed. A plain file that was copied into a home with a
    /// passphrase gets that passphrase.
    pub fn refresh(&mut self) -> bool {
        let found = self.list();
        let is_same = |(number, new): (&u32, &KeyFile)| {
            self.files.get(number).is_some_and(|old| old.path == new.path && old.stamp == new.stamp)
        };
        if found.len() == self.files.len() && found.iter().all(is_same) {
            return false;
        }
        let known = std::mem::take(&mut self.files);
        self.load(found, &known);
        // Then the user is removing the home's passphrase, and the signing key comes last.
        let was_decrypted = |(number, new): (&u32, &KeyFile)| {
            let old = known.get(number).and_then(|it| it.header);
            old.is_some_and(|(public, was_encrypted)| {
                was_encrypted && new.header == Some((public, false))
            })
        };
        if self.files.iter().any(was_decrypted) {
            self.passphrase = None;
        }
        if let Some(passphrase) = &self.passphrase {
            // A home that cannot be written, such as a mounted secret, still has to open.
            self.files.values().for_each(|file| drop(protect(&file.path, passphrase)));
            self.load(self.list(), &known);
        }
        true
    }

    /// Whether the home had a key file when they were last listed.
    #[must_use]
    pub fn has_files(&self) -> bool {
        !self.files.is_empty()
    }

    /// Why one of the files cannot be used, if so. This may ask for a passphrase.
    pub fn fault(&mut self) -> Option<String> {
        let (why, file) =
            self.files.values_mut().find_map(|file| Some((file.key().err()?, file)))?;
        // The cause may lie outside the file, as with a wrong passphrase. But nobody wants to be asked for one again and again.
        if file.listed.elapsed() >= RETRY && !std::io::stdin().is_terminal() {
            file.stamp = None;
        }
        Some(why)
    }

    /// The private key that a generation of this cluster lists as a former one, if the home has it or can derive it. This may ask
    /// for a passphrase.
    pub fn former(&mut self, former: &FormerKey, cluster: &Digest) -> Option<Arc<EncryptionKey>> {
        let is_named = |key: &Arc<EncryptionKey>| former.names(key.public());
        let derived = EncryptionKey::of_owner(&self.own, cluster, former.number).map(Arc::new);
        derived
            .filter(is_named)
            .or_else(|| self.files.get_mut(&former.number)?.key().ok().filter(is_named))
    }

    /// The private key of a recipient in this cluster, if the home has it. This may ask for a passphrase.
    ///
    /// # Errors
    /// Words that say why a key which may be the recipient's cannot be used.
    pub fn of(
        &mut self,
        recipient: &Recipient,
        cluster: &Digest,
    ) -> Result<Option<Arc<EncryptionKey>>, String> {
        let is_own = recipient.owner == self.own.public();
        let derived =
            is_own.then(|| EncryptionKey::of_owner(&self.own, cluster, recipient.number)).flatten();
        let key = match (derived, self.files.get_mut(&recipient.number)) {
            (Some(derived), _) => Arc::new(derived),
            (None, Some(file)) => file.key()?,
            (None, None) if is_own => return Err(IN_AGENT.to_owned()),
            (None, None) => return Ok(None),
        };
        Ok((key.public() == recipient.key).then_some(key))
    }

    /// The secrets of a generation of this cluster. This may ask for a passphrase.
    ///
    /// # Errors
    /// Words that say why the home cannot unwrap them, and what to do.
    pub fn unwrap(
        &mut self,
        generation: &Generation,
        cluster: &Digest,
    ) -> Result<Vec<Secret>, String> {
        let mut fault = None;
        for recipient in generation.recipients() {
            match self
                .of(recipient, cluster)
                .map(|key| key.map(|key| generation.unwrap(&key, cluster)))
            {
                Ok(Some(Some(secrets))) => return Ok(secrets),
                Ok(Some(None)) => {
                    let Generation { organization, .. } = generation;
                    fault =
                        Some(format!("{organization:?} has given this recipient damaged secrets"));
                }
                Ok(None) => {}
                Err(why) => fault = Some(why),
            }
        }
        Err(fault.unwrap_or_else(|| self.describe_lack(generation)))
    }

    /// The last generation before this one that has a wrap for one of the home's key files. This may ask for a passphrase.
    pub fn last_generation_before(&mut self, generation: &Generation) -> Option<u32> {
        let is_own = |former: &&FormerKey| {
            let key = self.files.get_mut(&former.number).and_then(|file| file.key().ok());
            key.is_some_and(|key| former.names(key.public()))
        };
        generation.former_keys.iter().rfind(is_own).map(|former| former.generation)
    }

    fn list(&self) -> BTreeMap<u32, KeyFile> {
        BTreeMap::from_iter(list(&self.directories).map(|(number, path)| {
            let stamp = fs::metadata(&path).ok().as_ref().map(Stamp::of);
            let (listed, passphrase) = (Instant::now(), self.passphrase.clone());
            (number, KeyFile { path, stamp, header: None, listed, passphrase, content: None })
        }))
    }

    /// Takes these files. A key that was read stays, since its file may only have got a passphrase that this process does not know.
    fn load(&mut self, found: BTreeMap<u32, KeyFile>, known: &BTreeMap<u32, KeyFile>) {
        self.files = found;
        for (number, file) in &mut self.files {
            file.header = client_key::public(&file.path)
                .ok()
                .zip(client_key::has_passphrase(&file.path).ok());
            let public = |it: &KeyFile| it.header.map(|(public, _)| public);
            let same = known
                .get(number)
                .filter(|old| public(file).is_some() && public(old) == public(file));
            file.content = same.and_then(|it| it.content.clone()).filter(Result::is_ok);
        }
    }

    fn describe_lack(&self, generation: &Generation) -> String {
        let named = |it: &Recipient| format!("{} (key {})", it.organization, it.number);
        let recipients = Vec::from_iter(generation.recipients().map(named)).join(", ");
        let has = match self.files.values().next_back() {
            None => "has no encryption key".to_owned(),
            Some(file) => format!("has {}, which is none of theirs", file.path.display()),
        };
        format!(
            "it is sealed for {recipients}, and this home {has}; if your organization is among them, its owner has to run \
             `conclave sealed key --out HOME`, and otherwise {:?} has to add it; keys that an earlier owner made are in the \
             files encryption-key.N of your other clients",
            generation.organization
        )
    }
}

impl KeyFile {
    fn key(&mut self) -> Result<Arc<EncryptionKey>, String> {
        self.content.get_or_insert_with(|| read(&self.path, self.passphrase.as_ref())).clone()
    }
}

/// Writes a key into a directory, which is made if needed, and returns its file. A file that has this key already stays as it is,
/// unless it is plain and there is a passphrase.
///
/// # Errors
/// When the file has another key, or cannot be written.
pub fn write(
    directory: &Path,
    (number, key): (u32, &EncryptionKey),
    passphrase: Option<&Passphrase>,
) -> Result<PathBuf, ConfigError> {
    let path = file(directory, number);
    match client_key::public(&path) {
        Ok(found) if found == key.source().public() => {
            if passphrase.is_some() && !client_key::has_passphrase(&path)? {
                client_key::set_passphrase(&path, key.source(), passphrase)?;
            }
        }
        Ok(_) => {
            return Err(ConfigError::Option(format!(
                "{} is a key of another organization or of an earlier cluster; move it away first",
                path.display()
            )));
        }
        Err(_) => {
            create_private_directory(directory)?;
            client_key::write_new(&path, key.source(), passphrase)?;
        }
    }
    Ok(path)
}

/// The file of the key with this number.
pub(super) fn file(directory: &Path, number: u32) -> PathBuf {
    directory.join(format!("{FILE_PREFIX}{number}"))
}

/// The files in these directories, each with its number.
pub(super) fn list(directories: &[PathBuf]) -> impl Iterator<Item = (u32, PathBuf)> {
    directories.iter().flat_map(fs::read_dir).flatten().flatten().filter_map(|entry| {
        let number = entry.file_name().to_str()?.strip_prefix(FILE_PREFIX)?.parse().ok()?;
        Some((number, entry.path()))
    })
}

/// Encrypts a plain file. The target of a link is left alone, since other homes may share it.
fn protect(path: &Path, passphrase: &Passphrase) -> Result<(), ConfigError> {
    if path.is_symlink() || client_key::has_passphrase(path)? {
        return Ok(());
    }
    client_key::set_passphrase(path, &client_key::read_trying(path, None)?, Some(passphrase))
}

fn read(path: &Path, passphrase: Option<&Passphrase>) -> Result<Arc<EncryptionKey>, String> {
    let key = client_key::read_trying(path, passphrase).map_err(|error| error.to_string())?;
    EncryptionKey::new(key).map(Arc::new).ok_or_else(|| format!("{}: {IN_AGENT}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_process_keeps_its_key_and_lets_the_user_change_or_remove_the_passphrase() {
        let home = tempfile::tempdir().unwrap();
        let [own, key] = [1, 2].map(|it| SecretKey::from_seed([it; 32]));
        let (path, [first, second]) = (file(home.path(), 1), ["one", "two"].map(Passphrase::new));
        client_key::write_new(&path, &key, first.as_ref()).unwrap();
        let mut keys =
            EncryptionKeys { passphrase: first, ..EncryptionKeys::new(&[home.path()], own) };
        assert!(keys.refresh() && keys.fault().is_none());
        for passphrase in [second, None] {
            client_key::set_passphrase(&path, &key, passphrase.as_ref()).unwrap();
            assert!(keys.refresh() && keys.fault().is_none());
            assert_eq!(client_key::has_passphrase(&path).unwrap(), passphrase.is_some());
        }
    }
}
