//! Reads an application's samples from the cluster.

use conclave_application::Forms;
use conclave_application::host::is_valid_name;
use conclave_config::home::samples_file::SamplesFile;
use conclave_consensus::clients::frames::read_wire::Consistency;
use conclave_consensus::execution::applications::{Advice, Inquiry};
use conclave_consensus::execution::governance::{Deployments, Operation, Reply};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use crate::client::Client;
use crate::clock::now;
use crate::error::ClientError;
use crate::governing::GovernError;
use crate::screening::{Declaration, Samples};

/// The state of an application.
pub(super) enum Found {
    Running(Arc<Samples>),
    /// It shows no samples, so these are remembered ones.
    Suspended(Option<Arc<Samples>>),
    /// No version of it is in force. These are all applications of the cluster.
    Unknown(Deployments),
}

impl Client {
    /// Reads the secret fields of an application's version in force. While it is suspended, they are those that the home remembers.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn declaration(&self, application: &str) -> Result<Declaration, ClientError> {
        Ok(match self.fetch_samples(application, self.consistency(), Instant::now()).await? {
            Found::Running(it) | Found::Suspended(Some(it)) => {
                Declaration::of_samples(&it.file.calls, &it.file.queries)
            }
            Found::Suspended(None) | Found::Unknown(_) => Declaration::default(),
        })
    }

    /// Reads an application's samples, and remembers them.
    pub(super) async fn fetch_samples(
        &self,
        application: &str,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Found, ClientError> {
        let (memory, read_at, is_stale) =
            (self.sample_memory(), now(), consistency == Consistency::Stale);
        let remember = |calls, queries, is_of_quorum| {
            let file = SamplesFile { cluster: self.cluster(), read_at, is_stale, calls, queries };
            memory.remember(application, file, is_of_quorum)
        };
        let disagree = || {
            ClientError::withheld(
                "the replicas do not agree on the application's inputs; try again",
            )
        };
        let Some(mut read) = self.read_forms(application, consistency, called).await? else {
            // A cluster with such old replicas has no seals, and so no secrets.
            return if self.has_version_4().await {
                Err(disagree())
            } else {
                Ok(Found::Unknown(Deployments::default()))
            };
        };
        if read.0.is_none() {
            let mut deployments = self.deployments(consistency, called).await?;
            let is_deployed =
                |all: &Deployments| all.0.get(application).is_some_and(|it| it.version.is_some());
            if is_stale && !self.observes() && !is_deployed(&deployments) {
                deployments = self.deployments(Consistency::Linearizable, called).await?;
            }
            if !is_deployed(&deployments) {
                return Ok(Found::Unknown(deployments));
            }
            if deployments.0[application].suspended {
                let known = memory.get(application).map(|it| it.file.clone());
                return Ok(Found::Suspended(known.map(|it| remember(it.calls, it.queries, false))));
            }
            // It may have been deployed or resumed between the two reads.
            read = self.read_forms(application, consistency, called).await?.ok_or_else(disagree)?;
        }
        let (forms, is_of_quorum) = (read.0.unwrap_or_default(), read.1);
        let drops = |known: Arc<Samples>| {
            !known.declaration.dropped_by(&Declaration::of(&forms)).is_empty()
        };
        // Otherwise a home that only makes stale reads would keep the samples of an earlier version for ever.
        if is_stale && !self.observes() && memory.get(application).is_some_and(drops) {
            let brief = self.clone().with_timeout(self.timeout() / 2);
            if let Ok(found) =
                Box::pin(brief.fetch_samples(application, Consistency::Linearizable, called)).await
            {
                return Ok(found);
            }
        }
        Ok(Found::Running(remember(forms.calls, forms.queries, is_of_quorum)))
    }

    /// Fetches newer samples without delaying the caller, unless such a read is in flight.
    pub(super) fn refresh_samples(
        &self,
        application: &str,
        old: &Arc<Samples>,
        consistency: Consistency,
    ) {
        if old.is_refreshing.swap(true, Ordering::Relaxed) {
            return;
        }
        let (client, application, old) = (self.clone(), application.to_owned(), Arc::clone(old));
        tokio::spawn(async move {
            if let Err(error) =
                client.fetch_samples(&application, consistency, Instant::now()).await
            {
                tracing::debug!(%error, "the samples were not refreshed");
            }
            old.is_refreshing.store(false, Ordering::Relaxed);
        });
    }

    /// Whether one of these applications has secret fields, or hides its samples because it is suspended.
    pub(super) async fn may_have_secrets(
        &self,
        deployments: &Deployments,
        consistency: Consistency,
        called: Instant,
    ) -> Result<bool, ClientError> {
        for (name, _) in deployments.0.iter().filter(|(_, it)| it.version.is_some()) {
            let known = self.sample_memory().get(name);
            let samples =
                match known.filter(|it| it.declaration.has_secrets() || !it.is_old(consistency)) {
                    Some(known) => Some(known),
                    None => match self.fetch_samples(name, consistency, called).await? {
                        Found::Running(samples) => Some(samples),
                        Found::Suspended(samples) => samples,
                        Found::Unknown(_) => None,
                    },
                };
            if samples.is_none_or(|it| it.declaration.has_secrets()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The samples, if the replicas show any, and whether a quorum has agreed on that. `None` as for [`Self::try_advice`].
    async fn read_forms(
        &self,
        application: &str,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Option<(Option<Forms>, bool)>, ClientError> {
        // Any other name is unknown, and may be too long for a read.
        if !is_valid_name(application) {
            return Ok(Some((None, false)));
        }
        let inquiry = Inquiry::Forms(application.to_owned());
        let read = self.try_advice(&inquiry, consistency, called).await?;
        Ok(read.map(|(advice, is_of_quorum)| {
            (if let Advice::Forms(forms) = advice { Some(forms) } else { None }, is_of_quorum)
        }))
    }

    async fn deployments(
        &self,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Deployments, ClientError> {
        let rest = self.clone().with_timeout(self.timeout().saturating_sub(called.elapsed()));
        match rest.inquire_as(consistency, &Operation::ListApplications).await.map(|it| it.reply) {
            Ok(Reply::Applications(deployments)) => Ok(deployments),
            Err(GovernError::NotSwitched) => Ok(Deployments::default()),
            Err(GovernError::Client(error)) => Err(error),
            Ok(_) | Err(_) => Err(ClientError::unreadable("it is not a list of applications")),
        }
    }
}
