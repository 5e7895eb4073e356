//! Reads the list of seals and their generations from the cluster, whenever the keyring lacks them.

use conclave_client_core::announced_seals::AnnouncedSeals;
use conclave_client_core::client_core::Proven;
use conclave_client_core::secrets::decryption::replaces;
use conclave_config::home::encryption_keys::EncryptionKeys;
use conclave_crypto::envelope::Secret;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::extended::{Denial, Operation, Reply};
use conclave_protocol::governance::seals::{Generation, Seals};
use conclave_protocol::governance::takeover::TAKEOVERS_SEARCHED;
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::sealing::{Keyring, SealCause};
use conclave_protocol::tagged;
use conclave_protocol::types::Sequence;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::MutexGuard;
use tokio::time::timeout_at;

use crate::client::Client;
use crate::crowded_out::ATTEMPTS_MAX;
use crate::error::ClientError;
use crate::in_force::ANNOUNCEMENT_TIME;

#[doc(hidden)]
impl Client {
    /// Reads the sealed prefixes. The list includes every change that was final before the call, unless the client uses stale reads.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn seals(&self) -> Result<Arc<Seals>, ClientError> {
        self.read_list(self.seal_consistency(), Instant::now()).await?;
        Ok(self.known_seals())
    }

    /// The list of sealed prefixes that a write would use now. The replicas announce it, so this usually needs no read.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn announced_list(&self) -> Result<Arc<Seals>, ClientError> {
        self.confirm_list(Instant::now()).await?;
        Ok(self.known_seals())
    }

    /// The newest generation of the seal over this key, as far as the client knows the seals.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn generation(&self, key: &[u8]) -> Result<Option<Generation>, ClientError> {
        let newest = |keyring: &Keyring, _| {
            let seal = keyring.list().over(key)?;
            let (prefix, number) = (seal.prefix.clone(), seal.generation);
            let is_missing = keyring.generation(&prefix).is_none();
            is_missing.then_some(Operation::ShowGeneration { prefix, number })
        };
        self.fetch(newest, self.seal_consistency(), Instant::now()).await?;
        let keyring = self.seal_state().keyring.read();
        let found = keyring.list().over(key).and_then(|seal| keyring.generation(&seal.prefix));
        Ok(found.map(|signed| signed.value.clone()))
    }

    pub(super) fn known_seals(&self) -> Arc<Seals> {
        Arc::clone(self.seal_state().keyring.read().list())
    }

    /// The consistency of the reads that only serve to decrypt.
    pub(super) fn seal_consistency(&self) -> Consistency {
        if self.consistency() == Consistency::Stale {
            Consistency::Stale
        } else {
            Consistency::Linearizable
        }
    }

    /// Returns once the client's list of seals is safe to use for a write: a quorum announces the same list, or the list was read
    /// after this call began.
    pub(super) async fn confirm_list(&self, called: Instant) -> Result<(), ClientError> {
        let state = self.seal_state();
        let list = || state.keyring.read().announcement();
        let first = list();
        if self.announced_seals(|announced| announced.confirm(first)) {
            return Ok(());
        }
        Box::pin(async {
            self.await_announcements(|it| it.confirm(first) || !it.may_confirm(first), called)
                .await;
            let mut known = self.known();
            let confirmed = async { known.wait_for(|it| it.seals.confirm(list())).await.is_ok() };
            // Only a client of an observer trusts one replica's list.
            let consistency =
                if self.observes() { Consistency::Stale } else { Consistency::Linearizable };
            tokio::select! {
                biased;
                true = confirmed => Ok(()),
                read = self.read_list(consistency, called) => read,
            }
        })
        .await
    }

    /// Reads whatever `missing` names, until it names nothing. Its second argument says whether the list was read for this call.
    pub(super) async fn fetch(
        &self,
        missing: impl Fn(&Keyring, bool) -> Option<Operation>,
        consistency: Consistency,
        called: Instant,
    ) -> Result<(), ClientError> {
        let (state, mut has_list) = (self.seal_state(), false);
        loop {
            let turn = self.turn_to_read(called).await;
            let Some(read) = missing(&state.keyring.read(), has_list) else { return Ok(()) };
            if let Operation::ShowGeneration { prefix, .. } = &read {
                if self.read_generation(&read, consistency, called).await? {
                    continue;
                }
                if has_list {
                    return Err(SealCause::Unproven.under(prefix).into());
                }
            }
            drop(turn);
            self.read_list(consistency, called).await?;
            has_list = true;
        }
    }

    /// Reads the list, unless another caller has begun to do so after `called`.
    pub(super) async fn read_list(
        &self,
        consistency: Consistency,
        called: Instant,
    ) -> Result<(), ClientError> {
        let mut turn = self.turn_to_read(called).await;
        if turn.as_deref().is_some_and(|last| *last > Some(called)) {
            return Ok(());
        }
        let began = Instant::now();
        let list = match self.read_extended(&Operation::ListSeals, consistency, called).await? {
            Some(Reply::Seals(list)) => list,
            // A cluster before version 4 refuses the read.
            None => Seals::default(),
            Some(_) => return Err(ClientError::unreadable("it is not a list of seals")),
        };
        let (state, is_stale) = (self.seal_state(), consistency == Consistency::Stale);
        if replaces(&list, &self.known_seals(), is_stale) {
            state.keyring.write().set_list(list);
            state.exchange_with_file();
        }
        if let Some(last) = turn.as_deref_mut().filter(|_| !is_stale) {
            *last = Some(began);
        }
        Ok(())
    }

    /// Uses the home's keys on a thread of their own, since a passphrase may have to be typed.
    pub(crate) async fn with_keys<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut EncryptionKeys) -> T + Send + 'static,
    ) -> Result<T, ClientError> {
        let state = Arc::clone(self.seal_state());
        let act = move || {
            let mut keys = state.keys.lock();
            state.refresh_keys(&mut keys);
            act(&mut keys)
        };
        tokio::task::spawn_blocking(act).await.map_err(|_| ClientError::Stopped)
    }

    /// The secrets of a generation, or why the home cannot unwrap them.
    async fn unwrap(
        &self,
        generation: Generation,
    ) -> Result<Result<Vec<Secret>, String>, ClientError> {
        let cluster = self.cluster();
        self.with_keys(move |keys| keys.unwrap(&generation, &cluster)).await
    }

    /// The secrets that the home's keys had before they were removed or replaced, or before the prefix was taken over.
    async fn former_secrets(
        &self,
        newest: Generation,
        is_recipient: bool,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Vec<Secret>, ClientError> {
        let mut secrets = Vec::new();
        let earlier = self.before_takeovers(&newest, consistency, called).await?;
        for last in earlier.into_iter().chain((!is_recipient).then_some(newest)) {
            let prefix = last.prefix.clone();
            if let Ok(found) = self.unwrap(last.clone()).await? {
                secrets.extend(found);
            } else if let Some(number) =
                self.with_keys(move |keys| keys.last_generation_before(&last)).await?
                && let Some(former) =
                    self.old_generation(&prefix, number, consistency, called).await?
            {
                secrets.extend(self.unwrap(former).await?.unwrap_or_default());
            }
        }
        Ok(secrets)
    }

    /// The last generation before each takeover of a prefix, the latest first.
    pub(super) async fn before_takeovers(
        &self,
        newest: &Generation,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Vec<Generation>, ClientError> {
        let mut found: Vec<Generation> = Vec::new();
        while found.len() < TAKEOVERS_SEARCHED
            && let Some(number) = found.last().unwrap_or(newest).last_before_takeover()
            && let Some(last) =
                self.old_generation(&newest.prefix, number, consistency, called).await?
        {
            found.push(last);
        }
        Ok(found)
    }

    /// Reads a generation without checking it, so nothing may be written with its secrets.
    pub(super) async fn old_generation(
        &self,
        prefix: &str,
        number: u32,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Option<Generation>, ClientError> {
        let read = Operation::ShowGeneration { prefix: prefix.to_owned(), number };
        let reply = self.read_extended(&read, consistency, called).await?;
        Ok(if let Some(Reply::Generation(signed)) = reply { Some(signed.value) } else { None })
    }

    /// Has an operation ordered. Returns its block and its reply, which is `None` before cluster version 4.
    pub(super) async fn order_extended(
        &self,
        operation: &Operation,
        called: Instant,
    ) -> Result<(Sequence, Option<Reply>), ClientError> {
        let Proven { completion, .. } =
            self.order(operation.encode(), !operation.is_read(), called).await?;
        let height = completion.proof.block.header.height;
        match completion.outcome {
            Outcome::Executed(result) => Ok((height, decode(&result)?)),
            // That is how a cluster before version 4 refuses an owner.
            Outcome::Refused(Refusal::Role { .. }) => Ok((height, None)),
            Outcome::Refused(refusal) => Err(ClientError::Refused(refusal)),
            Outcome::Duplicate { height, .. } => Err(ClientError::answer_gone(height)),
            Outcome::Opened { .. } => Err(ClientError::unreadable("a session instead of a result")),
        }
    }

    /// Hands a generation to the keyring. Returns whether the cluster had the one that the keyring expects.
    async fn read_generation(
        &self,
        read: &Operation,
        consistency: Consistency,
        called: Instant,
    ) -> Result<bool, ClientError> {
        let Some(Reply::Generation(signed)) = self.read_extended(read, consistency, called).await?
        else {
            return Ok(false);
        };
        let (state, prefix) = (self.seal_state(), signed.value.prefix.clone());
        let secrets = self.unwrap(signed.value.clone()).await?;
        let is_newest = state.keyring.read().generation(&prefix).is_none();
        let former = if is_newest {
            Some(
                self.former_secrets(signed.value.clone(), secrets.is_ok(), consistency, called)
                    .await?,
            )
        } else {
            None
        };
        let is_learned = {
            let mut keyring = state.keyring.write();
            let learned = keyring.learn(*signed, secrets);
            if let Some(former) = former {
                keyring.learn_former_secrets(&prefix, former);
            }
            learned.is_ok()
        };
        state.exchange_with_file();
        Ok(is_learned)
    }

    /// Runs an operation that only reads. Its reply is `None` before cluster version 4.
    pub(crate) async fn read_extended(
        &self,
        read: &Operation,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Option<Reply>, ClientError> {
        // A client that reaches no quorum would only wait for the replies that an unordered read needs.
        let must_order = consistency != Consistency::Stale
            && self.seal_state().started.elapsed() >= ANNOUNCEMENT_TIME
            && !self.announced_seals(AnnouncedSeals::are_of_a_quorum);
        if !must_order
            && let Some(state) = self.read_unordered(read.encode(), consistency, called).await?
        {
            return decode(&state.answer);
        }
        for _ in 1..ATTEMPTS_MAX {
            match self.order_extended(read, called).await?.1 {
                Some(Reply::Denied(Denial::BlockFull)) => {}
                reply => return Ok(reply),
            }
        }
        Ok(self.order_extended(read, called).await?.1)
    }

    /// `None` once the call's time is up. Its read then fails at once, with the reason.
    async fn turn_to_read(&self, called: Instant) -> Option<MutexGuard<'_, Option<Instant>>> {
        timeout_at((called + self.timeout()).into(), self.seal_state().reading.lock()).await.ok()
    }
}

/// Reads a result. One with another tag is the refusal of a cluster before version 4.
fn decode(result: &[u8]) -> Result<Option<Reply>, ClientError> {
    let decode =
        |_| Reply::decode(result).ok_or_else(|| ClientError::unreadable("it is malformed"));
    tagged::body(tagged::EXTENDED_GOVERNANCE, result).map(decode).transpose()
}
