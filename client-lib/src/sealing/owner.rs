//! An owner publishes its organization's encryption key, gives that key to its clients, and chooses recipients.

use conclave_config::client_key::{self, Passphrase};
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::encryption_keys::{self, IN_AGENT};
use conclave_config::home::node_config;
use conclave_config::home::seals_file::SealsFile;
use conclave_consensus::clients::frames::read_wire::Consistency;
use conclave_consensus::clients::sealing::{Cause, Draft, Keyring, SealError};
use conclave_consensus::common::types::{ClientId, Sequence};
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::execution::governance::extended::{Denial, Operation, Reply};
use conclave_consensus::execution::governance::seals::{Generation, Recipient, Seal, Seals};
use conclave_consensus::execution::governance::{self, Overview};
use conclave_consensus::execution::kv::call::Revision;
use conclave_crypto::encryption_key::EncryptionKey;
use conclave_crypto::envelope::Secret;
use conclave_crypto::{Digest, Signed};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;
use crate::governing::GovernError;

/// The advice to a new owner, who cannot derive its predecessor's encryption keys.
const NEW_OWNER_LACKS_KEY: &str = "another owner has made your organization's key; copy the files encryption-key.N from one of its clients into this home";

/// A change of who can read a prefix.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum SealChange {
    /// Seals an empty prefix for the owner's organization and these recipients.
    Create(Vec<Signed<Recipient>>),
    /// As [`Self::Create`], with the secrets that the prefix had in an earlier cluster, so that recovered values stay readable.
    Continue(Vec<Secret>, Vec<Signed<Recipient>>),
    /// Adds these recipients, or replaces their keys. They can read the past too.
    Add(Vec<Signed<Recipient>>),
    /// Removes this organization. It can still read what was written before.
    Remove(String),
}

/// An owner's view of the cluster.
struct Ownership {
    overview: Overview,
    seals: Arc<Seals>,
    /// The first organization that it owns.
    organization: String,
}

impl Client {
    /// The public encryption key of this owner's organization, for those who seal a prefix. With `next`, the organization gets
    /// another key, as it should after a client was revoked.
    ///
    /// # Errors
    /// When the client is not an owner, its key is in `ssh-agent`, or the cluster is below version 4.
    pub async fn recipient(&self, next: bool) -> Result<Signed<Recipient>, GovernError> {
        let ownership = self.ownership().await?;
        Ok(self.own_recipient(&ownership, next)?.0)
    }

    /// Writes the encryption keys of this owner's organization into a client's home, with the seals that this home trusts.
    /// Returns the key files.
    ///
    /// # Errors
    /// As [`Self::recipient`], when the home belongs to a node or to another organization's client, and when a file cannot be written.
    pub async fn hand_out_keys(
        &self,
        home: &Path,
        passphrase: Option<&Passphrase>,
    ) -> Result<Vec<PathBuf>, GovernError> {
        let ownership = self.ownership().await?;
        self.check_home(home, &ownership.organization).await?;
        let (own, key) = self.own_recipient(&ownership, false)?;
        let mut keys = BTreeMap::from([(own.value.number, Arc::new(key))]);
        // A prefix keeps using an earlier key until its owner has added the new recipient file.
        for seal in &ownership.seals.prefixes {
            let generation = self.generation(seal.prefix.as_bytes()).await?;
            let recipients = generation.iter().flat_map(Generation::recipients);
            for recipient in recipients.filter(|it| it.organization == ownership.organization) {
                // This advances what the home trusts, which the client inherits.
                self.with_secrets(&[seal.prefix.as_bytes()], Instant::now(), |_| Ok(())).await?;
                let key = self
                    .seal_state()
                    .keys
                    .lock()
                    .of(recipient, &self.cluster())
                    .map_err(ClientError::Invalid)?;
                keys.extend(key.map(|key| (recipient.number, key)));
            }
        }
        let write = |(number, key): (&u32, &Arc<_>)| {
            encryption_keys::write(home, (*number, key), passphrase)
        };
        let files = keys.iter().map(write).collect::<Result<_, _>>().map_err(ClientError::from)?;
        let trusted = Vec::from_iter(self.seal_state().keyring.read().trusted().cloned());
        SealsFile::update(home, self.cluster(), |file| {
            trusted.iter().for_each(|it| file.accept(it))
        })
        .map_err(ClientError::from)?;
        Ok(files)
    }

    /// Prepares a change of a prefix, for [`Self::apply_seal`]. Nothing is sent yet, so the caller can check the recipients.
    ///
    /// # Errors
    /// As [`Self::recipient`], and when the change does not fit the prefix, a recipient is not authentic, or this home cannot
    /// unwrap or trust the present generation.
    pub async fn plan_seal(&self, prefix: &str, change: SealChange) -> Result<Draft, GovernError> {
        let ownership = self.ownership().await?;
        let refused = |why: String| Err(ClientError::Invalid(why).into());
        let is_new = matches!(change, SealChange::Create(_) | SealChange::Continue(..));
        let mut draft = match (ownership.seals.get(prefix), is_new) {
            (Some(seal), false) => self.next_draft(&ownership, seal).await?,
            (None, true) => {
                self.check_new_prefix(prefix, &ownership.organization).await?;
                self.first_draft(&ownership, prefix, &change)?
            }
            (Some(_), true) => {
                return refused(format!(
                    "{prefix:?} is sealed already; `conclave sealed list` shows for whom"
                ));
            }
            (None, false) => {
                return refused(format!(
                    "{prefix:?} is not a sealed prefix; `conclave sealed list` shows them"
                ));
            }
        };
        match change {
            SealChange::Create(added) | SealChange::Continue(_, added) | SealChange::Add(added) => {
                for recipient in added {
                    ownership.add(&mut draft, recipient)?;
                }
            }
            SealChange::Remove(name) if name == draft.organization() => {
                return refused(format!(
                    "{name:?} has sealed {prefix:?}, and is always a recipient"
                ));
            }
            SealChange::Remove(name) => {
                if !draft.remove(&name) {
                    return refused(format!("{name:?} is not a recipient of {prefix:?}"));
                }
            }
        }
        Ok(draft)
    }

    /// Makes the draft the newest generation of its prefix, with a new secret. Returns once a quorum has announced it, so that no
    /// client that starts afterwards can miss it.
    ///
    /// # Errors
    /// [`GovernError::SealDenied`] when the cluster denies it, and otherwise as [`Self::transact`].
    pub async fn apply_seal(&self, draft: &Draft) -> Result<Generation, GovernError> {
        let called = Instant::now();
        let generation = draft.generation(self.key(), &mut rand::random).map_err(invalid)?;
        let signed = Signed::try_sign(generation.clone(), self.secret_key(), &self.cluster())
            .map_err(ClientError::from)?;
        let (height, reply) =
            self.order_extended(&Operation::AddGeneration(Box::new(signed)), called).await?;
        require_done(reply)?;
        let announced = self.until_announced(height, called).await;
        self.remember(&generation)?;
        announced?;
        Ok(generation)
    }

    /// Trusts the newest generation of a prefix although it does not follow from the one that this home has seen. Get
    /// `fingerprint` directly from the sealing organization, not through the cluster.
    ///
    /// # Errors
    /// When the prefix has another fingerprint, or the home cannot be written.
    pub async fn accept_seal(&self, prefix: &str, fingerprint: Digest) -> Result<(), ClientError> {
        self.read_list(Consistency::Linearizable, Instant::now()).await?;
        let seals = self.known_seals();
        match seals.get(prefix) {
            Some(seal) if seal.fingerprint == fingerprint => {
                self.seal_state().update_file(|file| file.accept(seal))?;
                self.seal_state().keyring.write().accept(prefix, fingerprint);
                Ok(())
            }
            Some(_) => Err(ClientError::Invalid(format!(
                "{prefix:?} has another fingerprint; ask its owner for the one that `conclave sealed list` shows there"
            ))),
            None => Err(ClientError::Invalid(format!("{prefix:?} is not a sealed prefix"))),
        }
    }

    async fn ownership(&self) -> Result<Ownership, GovernError> {
        // An ordered read, because a stale one may still name the owner whose key was stolen.
        let governance::Reply::Overview(overview) =
            self.govern(&governance::Operation::Show).await?.reply
        else {
            return Err(ClientError::unreadable("it does not fit the request").into());
        };
        if !overview.configuration.has(ClusterVersion::FOURTH) {
            let why = "sealed prefixes need cluster version 4, to which the cluster switches once its operators have run \
                `conclave-node consent 4`";
            return Err(ClientError::Invalid(why.to_owned()).into());
        }
        let names = overview.governance.organizations.keys();
        let mut owned = names.filter(|name| is_owner_in(&overview, self.key(), name));
        let organization =
            owned.next().ok_or(GovernError::Denied(governance::Denial::NotAuthorized))?.clone();
        self.read_list(Consistency::Linearizable, Instant::now()).await?;
        Ok(Ownership { overview: *overview, seals: self.known_seals(), organization })
    }

    /// Refuses the home of a node, and of another organization's client.
    async fn check_home(&self, home: &Path, organization: &str) -> Result<(), ClientError> {
        let whose = if let Ok(config) = ClientConfig::load(home) {
            let Ok(key) = client_key::public(&config.key) else { return Ok(()) };
            match self.entry_of(key).await?.filter(|it| it.organization != organization) {
                Some(other) => format!("a client of {:?}", other.organization),
                None => return Ok(()),
            }
        } else if home.join(node_config::FILE_NAME).exists() {
            "a node, which needs no encryption key".to_owned()
        } else {
            return Ok(());
        };
        let why = format!(
            "{} is the home of {whose}; give the key only to clients of {organization:?}",
            home.display()
        );
        Err(ClientError::Invalid(why))
    }

    /// The present key of this owner, or the next one. The ledger records the key's number, so the home needs no backup.
    fn own_recipient(
        &self,
        Ownership { seals, organization, .. }: &Ownership,
        next: bool,
    ) -> Result<(Signed<Recipient>, EncryptionKey), ClientError> {
        let owner = self.secret_key();
        let in_agent = || ClientError::Invalid(IN_AGENT.to_owned());
        if owner.is_external() {
            return Err(in_agent());
        }
        // Another owner's key cannot be derived here, so this one begins after it.
        let newest = seals.newest_key(organization);
        let mut number = newest.map_or(1, |it| it.number + u32::from(it.owner != self.key()));
        self.seal_state().update_file(|file| {
            number = number.max(file.key_number).saturating_add(next.into());
            file.key_number = number;
        })?;
        let key = EncryptionKey::of_owner(owner, &self.cluster(), number).ok_or_else(in_agent)?;
        let recipient = Recipient::new(organization.clone(), number, &key, self.key());
        Ok((Signed::try_sign(recipient, owner, &self.cluster())?, key))
    }

    async fn check_new_prefix(&self, prefix: &str, organization: &str) -> Result<(), GovernError> {
        let (prefix, organization) = (prefix.to_owned(), organization.to_owned());
        let check = Operation::CheckPrefix { prefix, organization };
        require_done(self.read_extended(&check, Consistency::Linearizable, Instant::now()).await?)
    }

    fn first_draft(
        &self,
        ownership: &Ownership,
        prefix: &str,
        change: &SealChange,
    ) -> Result<Draft, ClientError> {
        let secrets = if let SealChange::Continue(secrets, _) = change {
            secrets.clone()
        } else {
            Vec::new()
        };
        let mut draft = Draft::first(self.cluster(), prefix, &ownership.organization, secrets);
        ownership.add(&mut draft, self.own_recipient(ownership, false)?.0)?;
        Ok(draft)
    }

    async fn next_draft(&self, ownership: &Ownership, seal: &Seal) -> Result<Draft, ClientError> {
        if !is_owner_in(&ownership.overview, self.key(), &seal.organization) {
            return Err(invalid(Denial::NotOwnerIn(seal.organization.clone())));
        }
        let prefix = seal.prefix.as_bytes();
        let draft = |keyring: &Keyring| {
            let newest = keyring.generation(&seal.prefix);
            let is_successor =
                newest.is_some_and(|it| it.value.recipients().all(|it| it.owner != self.key()));
            let mut secrets = keyring.secrets_to_write(prefix);
            if is_successor && let Err(SealError { cause: Cause::NoKey(why), .. }) = &mut secrets {
                NEW_OWNER_LACKS_KEY.clone_into(why);
            }
            let found = secrets?.zip(newest);
            let (secrets, newest) = found.ok_or_else(|| Cause::Unproven.under(&seal.prefix))?;
            Ok(Draft::after(self.cluster(), &newest.value, secrets.to_vec()))
        };
        self.with_secrets(&[prefix], Instant::now(), draft).await
    }

    /// Makes the home trust its own generation, so that it notices if a restore loses that.
    fn remember(&self, generation: &Generation) -> Result<(), ClientError> {
        let seal = Seal::of(generation, Revision::default());
        self.seal_state().keyring.write().trust(seal.clone());
        self.seal_state().update_file(|file| file.accept(&seal)).map_err(|error| {
            ClientError::Answer(format!("the change is in the ledger, but {error}"))
        })
    }

    async fn until_announced(&self, height: Sequence, called: Instant) -> Result<(), ClientError> {
        let mut known = self.known();
        let announced = async { known.wait_for(|it| it.seals.include(height)).await.is_ok() };
        match tokio::time::timeout_at((called + self.timeout()).into(), announced).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(ClientError::Answer(format!(
                "the change is in block {height}, but too few replicas have announced it, so a client may still miss it; start no \
                 writer until `conclave doctor` finds nothing wrong"
            ))),
        }
    }
}

impl Ownership {
    fn add(&self, draft: &mut Draft, recipient: Signed<Recipient>) -> Result<(), ClientError> {
        draft
            .add(recipient, &self.seals, |key, name| is_owner_in(&self.overview, key, name))
            .map_err(invalid)
    }
}

fn is_owner_in(overview: &Overview, key: ClientId, organization: &str) -> bool {
    overview.governance.is_owner_in(&overview.configuration.members, key, organization)
}

fn require_done(reply: Option<Reply>) -> Result<(), GovernError> {
    match reply {
        Some(Reply::Done) => Ok(()),
        Some(Reply::Denied(denial)) => Err(GovernError::SealDenied(denial)),
        Some(_) | None => Err(ClientError::unreadable("it does not fit the request").into()),
    }
}

/// The error for what the cluster would deny.
fn invalid(denial: Denial) -> ClientError {
    ClientError::Invalid(denial.to_string())
}
