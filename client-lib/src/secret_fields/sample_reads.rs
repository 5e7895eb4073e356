//! Reads the samples of an application's version in force from the cluster.

use conclave_application::Forms;
use conclave_config::home::samples_file::SamplesFile;
use conclave_protocol::applications::{Advice, Deployments, Inquiry};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::{Operation, Reply};
use conclave_protocol::types::Sequence;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::error::ClientError;
use crate::governance::{GovernError, Governed};
use crate::screening::{Declaration, Samples};

/// How often a client asks replicas that lag or disagree, and its pause in between.
const ATTEMPTS_MAX: usize = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The samples of an application, by its state.
pub(super) enum ApplicationSamples {
    Running(Arc<Samples>),
    /// It shows no samples, so these are remembered ones of the same version.
    Suspended(Option<Arc<Samples>>),
    /// No version of it is in force.
    Unknown,
}

/// The cluster's applications as one call has read them, and its further reads about them.
pub(super) struct ApplicationList<'c> {
    client: &'c Client,
    deployments: Deployments,
    /// The height of that read. Replies from below it may be those of an earlier version.
    height: Sequence,
    consistency: Consistency,
    called: Instant,
}

#[doc(hidden)]
impl Client {
    /// Reads the secret fields of an application's version in force. While it is suspended, they are those that the home remembers.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn declaration(&self, application: &str) -> Result<Declaration, ClientError> {
        Ok(self.known_declaration(application).await?.unwrap_or_default())
    }

    /// Reads the samples of each application's version in force. A suspended one has them only if the home remembers them.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn samples_in_force(&self) -> Result<BTreeMap<String, SamplesFile>, ClientError> {
        let listed = ApplicationList::read(self, self.consistency(), Instant::now()).await?;
        let mut found = BTreeMap::new();
        for name in listed.deployments.0.keys() {
            if let ApplicationSamples::Running(it) | ApplicationSamples::Suspended(Some(it)) =
                listed.find(name).await?
            {
                found.insert(name.clone(), it.file.clone());
            }
        }
        Ok(found)
    }

    /// As [`Self::declaration`]; `None` if the application is suspended, and the home does not remember its samples.
    pub async fn known_declaration(
        &self,
        application: &str,
    ) -> Result<Option<Declaration>, ClientError> {
        let listed = ApplicationList::read(self, self.consistency(), Instant::now()).await?;
        let of = |it: Arc<Samples>| Declaration::of_samples(&it.file.calls, &it.file.queries);
        Ok(match listed.find(application).await? {
            ApplicationSamples::Running(samples) => Some(of(samples)),
            ApplicationSamples::Suspended(samples) => samples.map(of),
            ApplicationSamples::Unknown => Some(Declaration::default()),
        })
    }
}

impl<'c> ApplicationList<'c> {
    pub(super) async fn read(
        client: &'c Client,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Self, ClientError> {
        let rest = client.clone().with_timeout(client.timeout().saturating_sub(called.elapsed()));
        let (deployments, height) =
            match rest.inquire_as(consistency, &Operation::ListApplications).await {
                Ok(Governed { reply: Reply::Applications(deployments), height, .. }) => {
                    (deployments, height)
                }
                Err(GovernError::NotSwitched) => (Deployments::default(), Sequence(0)),
                Err(GovernError::Client(error)) => return Err(error),
                Ok(_) | Err(_) => {
                    return Err(ClientError::unreadable("it is not a list of applications"));
                }
            };
        Ok(Self { client, deployments, height, consistency, called })
    }

    pub(super) fn version_of(&self, application: &str) -> Option<u32> {
        self.deployments.0.get(application)?.version
    }

    /// Finds an application's samples. It reads and remembers them, unless the home has those of the listed version.
    pub(super) async fn find(&self, application: &str) -> Result<ApplicationSamples, ClientError> {
        let Some(version) = self.version_of(application) else {
            return Ok(ApplicationSamples::Unknown);
        };
        let memory = self.client.sample_memory();
        let digest = self.client.announced_seals(|it| {
            let announced =
                it.in_force().filter(|it| it.versions.get(application) == Some(&version));
            announced?.digests.get(application).copied()
        });
        let is_stale = self.consistency == Consistency::Stale;
        let known = memory.get(application).filter(|it| it.are_current(version, digest, is_stale));
        if self.deployments.0[application].suspended {
            return Ok(ApplicationSamples::Suspended(known));
        }
        if let Some(known) = known {
            return Ok(ApplicationSamples::Running(known));
        }
        let mut forms = self.forms(application).await?;
        if forms.is_none() {
            // It has no samples only if it shows none both before and after a read that finds it running.
            let again = Self::read(self.client, self.consistency, self.called).await?;
            if again.deployments.0.get(application).is_none_or(|it| it.suspended) {
                return Ok(ApplicationSamples::Suspended(None));
            }
            forms = again.forms(application).await?;
        }
        let (Forms { calls, queries, .. }, cluster) =
            (forms.unwrap_or_default(), self.client.cluster());
        let (shapes, names) = (BTreeSet::new(), BTreeSet::new());
        let file = SamplesFile { cluster, version, digest, calls, queries, shapes, names };
        Ok(ApplicationSamples::Running(memory.remember(application, file)))
    }

    /// Whether any application has secret fields, or hides its samples because it is suspended.
    pub(super) async fn may_have_secrets(&self) -> Result<bool, ClientError> {
        for name in self.deployments.0.keys() {
            match self.find(name).await? {
                ApplicationSamples::Running(it) | ApplicationSamples::Suspended(Some(it))
                    if !it.declaration.has_secrets() => {}
                ApplicationSamples::Unknown => {}
                ApplicationSamples::Running(_) | ApplicationSamples::Suspended(_) => {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The advice of a quorum, or else of f+1 replicas that have reached the listed versions, since their programs may differ.
    pub(super) async fn advice(&self, inquiry: &Inquiry) -> Result<Advice, ClientError> {
        let (client, operations) = (self.client, inquiry.encode());
        client.check_size(&operations).await.map_err(ClientError::Refused)?;
        for attempt in 0..ATTEMPTS_MAX {
            let consistency = if attempt == 0 { self.consistency } else { Consistency::Stale };
            let state = client.read_unordered(operations.clone(), consistency, self.called).await?;
            match state.filter(|it| consistency != Consistency::Stale || it.height >= self.height) {
                Some(state) => return Ok(Advice::decode(&state.answer)),
                // Before version 4 a cluster has no seals, and so no secrets.
                None if attempt > 0 && !client.has_version_4().await => return Ok(Advice::None),
                None => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        Err(ClientError::withheld(
            "the replicas do not agree on the application's inputs; try again",
        ))
    }

    async fn forms(&self, application: &str) -> Result<Option<Forms>, ClientError> {
        let advice = self.advice(&Inquiry::Forms(application.to_owned())).await?;
        Ok(if let Advice::Forms(forms) = advice { Some(forms) } else { None })
    }
}
