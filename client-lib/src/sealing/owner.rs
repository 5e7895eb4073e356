//! An owner seals a prefix, changes its recipients, or takes it over.

use conclave_client_core::secrets::SealOwner;
use conclave_config::home::seals_file::SealsFile;
use conclave_crypto::envelope::Secret;
use conclave_crypto::{Digest, Signed};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::extended::{Denial, Operation, Reply};
use conclave_protocol::governance::seals::{Generation, Recipient, Seal};
use conclave_protocol::governance::{self, Overview};
use conclave_protocol::kv::call::Revision;
use conclave_protocol::sealing::{Draft, Keyring, SealCause};
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeSet;
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;
use crate::governance::{GovernError, needs_version};

/// A change of who can read a prefix.
#[derive(Clone, Debug)]
pub enum SealChange {
    /// Seals an empty prefix for the owner's organization and these recipients.
    Create(Vec<Signed<Recipient>>),
    /// As [`Self::Create`], with the secrets that the prefix had in an earlier cluster, so that recovered values stay readable.
    Continue(Vec<Secret>, Vec<Signed<Recipient>>),
    /// Adds these recipients, or replaces their keys. They can read the past too.
    Add(Vec<Signed<Recipient>>),
    /// Removes this organization. It can still read what was written before.
    Remove(String),
    /// Gives each recipient its [newest key](Client::newest_recipient), and removes those that were expelled. Near the
    /// last generation it only removes.
    Renew,
    /// Takes over a seal whose organization was expelled or whose signer was replaced, for the owner's organization and these
    /// recipients. They get none of the earlier secrets. It needs cluster version 5.
    TakeOver(Vec<Signed<Recipient>>),
}

#[doc(hidden)]
impl Client {
    /// Prepares a change of a prefix, for [`Self::apply_seal`]. Nothing is sent yet, so the caller can check the recipients.
    ///
    /// # Errors
    /// As [`Self::recipient`], and when the change does not fit the prefix, a recipient is not authentic, or this home cannot
    /// unwrap or trust the present generation.
    pub async fn plan_seal(&self, prefix: &str, change: SealChange) -> Result<Draft, GovernError> {
        let owner = self.ownership().await?;
        let refused = |why: String| Err(ClientError::Invalid(why).into());
        let is_new = matches!(change, SealChange::Create(_) | SealChange::Continue(..));
        let mut draft = match (owner.seals.get(prefix), is_new) {
            (Some(_), false) if matches!(change, SealChange::TakeOver(_)) => {
                self.takeover_draft(&owner, prefix).await?
            }
            (Some(seal), false) => self.next_draft(&owner, seal).await?,
            (None, true) => {
                self.check_new_prefix(prefix, &owner.organization).await?;
                self.first_draft(&owner, prefix, &change)?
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
            SealChange::Create(added)
            | SealChange::Continue(_, added)
            | SealChange::Add(added)
            | SealChange::TakeOver(added) => {
                for recipient in added {
                    owner.add(&mut draft, recipient).map_err(invalid)?;
                }
                if !draft.keeps_reserve() {
                    return refused(format!(
                        "{prefix:?} needs its last generations to remove recipients; seal another prefix, and write new values there"
                    ));
                }
            }
            SealChange::Renew => draft = self.renew(&owner, draft).await?,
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
        let before = self.seal_state().keyring.read().generation(&generation.prefix).cloned();
        let (height, reply) =
            self.order_extended(&Operation::AddGeneration(Box::new(signed)), called).await?;
        require_done(reply)?;
        let announced = self.until_announced(|it| it.include(height), height, called).await;
        self.remember(&generation, before.as_ref().map(|it| &it.value))?;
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
                let mut keyring = self.seal_state().keyring.write();
                keyring.accept(prefix, fingerprint);
                keyring.accept_takeovers(seal);
                Ok(())
            }
            Some(_) => Err(ClientError::Invalid(format!(
                "{prefix:?} has another fingerprint; ask its owner for the one that `conclave sealed list` shows there"
            ))),
            None => Err(ClientError::Invalid(format!("{prefix:?} is not a sealed prefix"))),
        }
    }

    pub(super) async fn ownership(&self) -> Result<SealOwner, GovernError> {
        // An ordered read, because a stale one may still name the owner whose key was stolen.
        let governance::Reply::Overview(overview) =
            self.govern(&governance::Operation::Show).await?.reply
        else {
            return Err(ClientError::unreadable("it does not fit the request").into());
        };
        if !overview.configuration.has(ClusterVersion::FOURTH) {
            return Err(needs_version("a sealed prefix", ClusterVersion::FOURTH).into());
        }
        self.read_list(Consistency::Linearizable, Instant::now()).await?;
        SealOwner::new(self.key(), self.cluster(), *overview, self.known_seals())
            .ok_or(GovernError::Denied(governance::Denial::NotAuthorized))
    }

    async fn check_new_prefix(&self, prefix: &str, organization: &str) -> Result<(), GovernError> {
        let (prefix, organization) = (prefix.to_owned(), organization.to_owned());
        let check = Operation::CheckPrefix { prefix, organization };
        require_done(self.read_extended(&check, Consistency::Linearizable, Instant::now()).await?)
    }

    fn first_draft(
        &self,
        owner: &SealOwner,
        prefix: &str,
        change: &SealChange,
    ) -> Result<Draft, ClientError> {
        let secrets = if let SealChange::Continue(secrets, _) = change {
            secrets.clone()
        } else {
            Vec::new()
        };
        let mut draft = Draft::first(self.cluster(), prefix, &owner.organization, secrets);
        owner.add(&mut draft, self.own_recipient(owner, false)?.0).map_err(invalid)?;
        Ok(draft)
    }

    async fn takeover_draft(&self, owner: &SealOwner, prefix: &str) -> Result<Draft, GovernError> {
        let SealOwner {
            overview: Overview { configuration, governance, .. }, organization, ..
        } = owner;
        if !configuration.has(ClusterVersion::FIFTH) {
            return Err(needs_version("a takeover", ClusterVersion::FIFTH).into());
        }
        let last = self.generation(prefix.as_bytes()).await?;
        let last = last.ok_or_else(|| ClientError::from(SealCause::Unproven.under(prefix)))?;
        last.check_takeover(organization, governance, &configuration.members)
            .map_err(GovernError::SealDenied)?;
        let mut draft = Draft::taking_over(self.cluster(), &last, organization);
        owner.add(&mut draft, self.own_recipient(owner, false)?.0).map_err(invalid)?;
        Ok(draft)
    }

    async fn renew(&self, owner: &SealOwner, draft: Draft) -> Result<Draft, ClientError> {
        let mut newest = Vec::new();
        for present in draft.signed_recipients() {
            let name = &present.value.organization;
            newest.extend(self.newest_known(owner, name, Some(present.clone())).await?);
        }
        owner.renew(draft, newest).map_err(invalid)
    }

    async fn next_draft(&self, owner: &SealOwner, seal: &Seal) -> Result<Draft, ClientError> {
        owner.check_change(seal).map_err(ClientError::Invalid)?;
        let draft = |keyring: &Keyring| Ok(owner.next_draft(keyring, &seal.prefix)?);
        self.with_secrets(&[seal.prefix.as_bytes()], Instant::now(), draft).await
    }

    /// Makes the home trust its own generation, so that it notices if a restore loses that, and keep its recipient files.
    fn remember(
        &self,
        generation: &Generation,
        before: Option<&Generation>,
    ) -> Result<(), ClientError> {
        let seal = Seal::of(generation, Revision::default());
        self.seal_state().keyring.write().trust(seal.clone());
        self.seal_state().keyring.write().accept_takeovers(&seal);
        let stored = self.seal_state().update_file(|file| record(file, generation, before));
        stored.map_err(|error| {
            ClientError::Answer(format!("the change is in the ledger, but {error}"))
        })
    }
}

/// Makes a home's file trust the generation that its owner has signed, and notes whom that removes from the one `before`.
pub(super) fn record(file: &mut SealsFile, generation: &Generation, before: Option<&Generation>) {
    let names =
        |it: &Generation| BTreeSet::from_iter(it.recipients().map(|it| it.organization.clone()));
    let (now, before) = (names(generation), before.map(names).unwrap_or_default());
    file.accept(&Seal::of(generation, Revision::default()));
    let removed = file.removed.entry(generation.prefix.clone()).or_default();
    *removed = &(&*removed | &(&before - &now)) - &(&now - &before);
    generation.wraps.iter().for_each(|it| file.keep_recipient(&it.recipient));
}

pub(super) fn require_done(reply: Option<Reply>) -> Result<(), GovernError> {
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
