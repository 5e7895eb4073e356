//! Dry runs, which show what a call would do now. The ledger does not record a dry run, but the replicas see its input.

use crate::governance::needs_version;
use conclave_application::Input;
use conclave_protocol::applications::{Advice, DryRun, Inquiry};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv;
use conclave_protocol::outcome::State;
use conclave_protocol::version::ClusterVersion;
use std::time::{Duration, Instant};
use tokio::time::sleep;

use crate::applications::ApplicationError;
use crate::call_failure::CallFailure;
use crate::client::Client;
use crate::clock::now;
use crate::error::ClientError;

/// Replicas at different heights disagree if the rows that a run reads have changed in between, so an inquiry is repeated. This many
/// attempts follow each other at once, and the later ones after a pause.
const QUICK_ATTEMPTS: usize = 8;
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The longest wait for the status by which a client counts the replicas that it reaches.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of an inquiry in a cluster that works.
pub(crate) enum Inquired {
    /// The linearizable reply of a quorum.
    Agreed(State),
    /// No quorum gave the same reply, and the client reaches so many replicas.
    NoQuorum { reached: usize },
}

#[doc(hidden)]
impl Client {
    /// Runs a call or a query on the current rows without changing anything. With [`Input::Setup`] and an owner's key, it tries a
    /// configuration instead. A refusal is not an error here: the result reports it, with the fuel used and the message of any
    /// panic. Its remark also says why an input was [withheld](crate::secret_fields).
    ///
    /// # Errors
    /// Before cluster version 4, when the replicas do not agree, and as [`Self::transact`].
    pub async fn dry_run(
        &self,
        application: &str,
        input: Input,
        json: &str,
    ) -> Result<DryRun, ClientError> {
        let called = Instant::now();
        let json = self.wrap_fields(json, called).await?;
        match self.admit(application, input, &json, called).await {
            Ok(()) => {}
            Err(ApplicationError::Client(error)) => return Err(error),
            Err(ApplicationError::Refused(refused)) => {
                let mut result = DryRun::from(refused.reply.clone());
                result.remark = refused.withheld().unwrap_or_default().to_owned();
                return Ok(result);
            }
            Err(error @ ApplicationError::NotSwitched) => {
                return Err(ClientError::Invalid(error.to_string()));
            }
        }
        if !self.has_version_4().await {
            // The version is also unknown if the cluster is unreachable. In that case this read fails with the right error.
            self.read_unordered(Inquiry::Forms(String::new()).encode(), Consistency::Stale, called)
                .await?;
        }
        if !self.has_version_4().await {
            return Err(needs_version("a dry run", ClusterVersion::FOURTH));
        }
        let (application, json) = (application.to_owned(), json.into_owned());
        let inquiry = Inquiry::DryRun { application, input, json, time: now() };
        let state = match self.inquire_of_quorum(&inquiry).await? {
            Inquired::Agreed(state) => state,
            Inquired::NoQuorum { reached } => return Err(self.dry_run_lacks_quorum(reached)),
        };
        if let Ok(kv::Answer::Refused(refusal)) = kv::Answer::decode(&state.answer) {
            return Err(ClientError::Refused(refusal));
        }
        let Advice::DryRun(result) = Advice::decode(&state.answer) else {
            let why = if input == Input::Setup {
                "this key is not authorized to configure; it takes the key of an owner, whose home you give with --home"
            } else {
                "an owner's key cannot call or query; give a client's home with --home"
            };
            return Err(ClientError::Invalid(why.to_owned()));
        };
        Ok(result)
    }

    fn dry_run_lacks_quorum(&self, answered: usize) -> ClientError {
        let sizes = self.epochs().members().sizes();
        let (of, needed) = (sizes.n(), sizes.quorum());
        if answered < needed {
            let why =
                "\n  a dry run needs more replicas than a call; run `conclave doctor`".to_owned();
            return ClientError::Unreachable { answered, of, needed, unknown: false, why };
        }
        let why = "the replicas did not agree on the dry run within half of the timeout, probably because its rows keep changing; \
            try again with a longer one";
        ClientError::Answer(why.to_owned())
    }

    /// Repeats an inquiry until a quorum agrees, for up to half of the timeout. The cluster may work while this client is connected
    /// to fewer than a quorum.
    pub(crate) async fn inquire_of_quorum(
        &self,
        inquiry: &Inquiry,
    ) -> Result<Inquired, ClientError> {
        let (operations, called) = (inquiry.encode(), Instant::now());
        self.check_size(&operations).await.map_err(ClientError::Refused)?;
        for attempt in 1.. {
            let read = self.read_unordered(operations.clone(), Consistency::Linearizable, called);
            if let Some(state) = read.await? {
                return Ok(Inquired::Agreed(state));
            }
            if attempt < QUICK_ATTEMPTS {
                continue;
            }
            if called.elapsed() >= self.timeout() / 2 || !self.has_version_4().await {
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        // If the cluster does not work, this names the replicas that are missing.
        let rest = self.clone().with_timeout(self.timeout().saturating_sub(called.elapsed()));
        if let Err(CallFailure::Client(error)) = rest.barrier().await {
            return Err(error);
        }
        let rows = self.status_from_afar(COUNT_TIMEOUT).await?;
        Ok(Inquired::NoQuorum { reached: rows.iter().filter(|it| it.status.is_ok()).count() })
    }

    /// Whether the cluster is known to have version 4. A new client waits a moment to hear of it.
    pub(crate) async fn has_version_4(&self) -> bool {
        if self.cluster_version() < ClusterVersion::FOURTH {
            self.catch_up().await;
        }
        self.cluster_version() >= ClusterVersion::FOURTH
    }
}
