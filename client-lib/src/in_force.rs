//! Learns which versions of applications and which expulsions are in force, and lets a vote on them wait until no client can miss it.

use conclave_client_core::announced_seals::AnnouncedSeals;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::{InForce, Motion, Operation, Overview, Reply};
use conclave_protocol::types::Sequence;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout_at;

use crate::client::Client;
use crate::error::ClientError;
use crate::governance::{GovernError, Governed};

/// For so long after its start, a client waits for missing announcements before it reads instead.
pub(crate) const ANNOUNCEMENT_TIME: Duration = Duration::from_secs(1);

impl Client {
    /// The versions and expulsions that a quorum announces. If this is `None`, the caller has to read them.
    pub(crate) async fn announced_in_force(&self, called: Instant) -> Option<Arc<InForce>> {
        let agreed = || self.announced_seals(|it| it.in_force().cloned());
        if let Some(agreed) = agreed() {
            return Some(agreed);
        }
        Box::pin(self.await_announcements(|it| it.in_force().is_some() || !it.may_agree(), called))
            .await;
        agreed()
    }

    /// The expelled organizations, as a write has to assume them now.
    pub(crate) async fn expelled(&self, called: Instant) -> Result<Arc<InForce>, ClientError> {
        if let Some(announced) = self.announced_in_force(called).await {
            return Ok(announced);
        }
        let overview = Box::pin(self.current_overview(called)).await?;
        let mut read = InForce::default();
        read.expelled.extend(overview.into_iter().flat_map(|it| it.governance.former_names));
        Ok(Arc::new(read))
    }

    /// Gives the replicas of a new client a moment to announce, until `is_settled`.
    pub(crate) async fn await_announcements(
        &self,
        is_settled: impl Fn(&AnnouncedSeals) -> bool,
        called: Instant,
    ) {
        let mut known = self.known();
        let settled = async { known.wait_for(|it| is_settled(&it.seals)).await.is_ok() };
        let settled = self.wait_briefly(self.seal_state().started + ANNOUNCEMENT_TIME, settled);
        let _ = timeout_at((called + self.timeout() / 2).into(), settled).await;
    }

    /// Waits until the announcements include the change in this block.
    pub(crate) async fn until_announced(
        &self,
        include: impl Fn(&AnnouncedSeals) -> bool,
        height: Sequence,
        called: Instant,
    ) -> Result<(), ClientError> {
        let mut known = self.known();
        let announced = async { known.wait_for(|it| include(&it.seals)).await.is_ok() };
        match timeout_at((called + self.timeout()).into(), announced).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(ClientError::Answer(format!(
                "the change is in block {height}, but too few replicas have announced it, so a client may still miss it; start no \
                 writer until `conclave doctor` finds nothing wrong"
            ))),
        }
    }

    /// The motion for which this operation votes, if it is a vote.
    pub(crate) async fn motion_of(
        &self,
        operation: &Operation,
        called: Instant,
    ) -> Result<Option<Motion>, ClientError> {
        if let Operation::Propose { motion, .. } = operation {
            return Ok(Some(motion.clone()));
        }
        let Operation::Approve(id) = operation else { return Ok(None) };
        let overview = Box::pin(self.current_overview(called)).await?;
        let mut proposals = overview.into_iter().flat_map(|it| it.governance.proposals);
        Ok(proposals.find(|it| it.id == *id).map(|it| it.motion))
    }

    /// If this vote has put a version or an expulsion into force, waits until a quorum announces that.
    pub(crate) async fn until_vote_is_announced(
        &self,
        motion: &Motion,
        Governed { reply, height, .. }: &Governed,
        called: Instant,
    ) -> Result<(), ClientError> {
        let has_it = |it: &InForce| {
            if let (Reply::Deployed { answer, .. }, Some((deploy, _))) =
                (reply, motion.deployment())
            {
                answer.reply.is_err()
                    || it.versions.get(&deploy.application) >= Some(&deploy.version)
            } else if let Motion::RemoveOrganization { name } = motion {
                it.expelled.contains(name)
            } else {
                true
            }
        };
        let is_open = matches!(reply, Reply::Voted { votes, quorum, .. } if votes < quorum);
        if is_open || has_it(&InForce::default()) {
            return Ok(());
        }
        self.until_announced(|it| it.include_vote(has_it), *height, called).await
    }

    /// Reads the overview linearizably; `None` if the cluster has no governance.
    async fn current_overview(&self, called: Instant) -> Result<Option<Overview>, ClientError> {
        let consistency =
            if self.observes() { Consistency::Stale } else { Consistency::Linearizable };
        let rest = self.clone().with_timeout(self.timeout().saturating_sub(called.elapsed()));
        match rest.inquire_as(consistency, &Operation::Show).await.map(|it| it.reply) {
            Ok(Reply::Overview(overview)) => Ok(Some(*overview)),
            Err(GovernError::NotSwitched) => Ok(None),
            Err(GovernError::Client(error)) => Err(error),
            Ok(_) | Err(_) => Err(ClientError::unreadable("it is not an overview")),
        }
    }
}
