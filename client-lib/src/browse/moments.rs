//! Finds the block after which the ledger was as it was at some time.

use conclave_client_core::browser_core::NoReply;
use conclave_config::date;
use conclave_protocol::frames::past_wire::{Query, Reply};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::Transaction;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::past::Moment;
use conclave_protocol::types::{Sequence, Timestamp};
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::wire;
use std::collections::BTreeSet;
use std::time::Instant;

use super::asking::ask_past;
use super::{BrowseError, Browser};
use crate::call_failure::CallFailure;
use crate::client::Client;
use crate::error::ClientError;
use crate::transaction::Committed;

/// The blocks around a [`Moment`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Located {
    /// The last block before it; 0 if there is none.
    pub height: Sequence,
    /// The time of that block.
    pub time: Option<Timestamp>,
    /// The time of the next block, if the moment is a time.
    pub next_time: Option<Timestamp>,
}

impl Located {
    /// The blocks around a moment, as an archive shows them.
    #[doc(hidden)]
    #[must_use]
    pub fn new(height: Sequence, time: Option<Timestamp>, next_time: Option<Timestamp>) -> Self {
        Self { height, time, next_time }
    }
}

#[doc(hidden)]
impl Client {
    /// A height that the ledger has reached. It may be too low, and is found without a new block where that is possible.
    pub async fn recent_height(&self) -> Result<Sequence, ClientError> {
        let client = self.clone().with_consistency(Consistency::Stale);
        Ok(client.transact(&Transaction::default()).await?.height)
    }
}

impl Browser {
    /// Finds a moment in the ledger. A time after the last block adds a block.
    ///
    /// # Errors
    /// If the ledger has not reached the moment, or the replicas no longer have its blocks.
    pub async fn locate(&mut self, moment: Moment) -> Result<Located, BrowseError> {
        let height = match moment {
            Moment::After(height) => height,
            Moment::Before(time) => return self.locate_time(time).await,
            Moment::Now => self.present_height().await?,
        };
        Ok(Located { height, time: self.time_of(height).await?, next_time: None })
    }

    /// Two neighbouring headers prove the result, so one replica may suggest it.
    async fn locate_time(&mut self, time: Timestamp) -> Result<Located, BrowseError> {
        let mut later = self.client.recent_height().await?;
        if self.time_of(later).await? < Some(time) {
            // An idle ledger has not shown yet that no further block belongs before that time.
            later = self.add_block().await?;
            let last = self.time_of(later).await?;
            if last < Some(time) {
                let whose = if self.client.observes() {
                    "the observer's last block is of"
                } else {
                    "the ledger's time is"
                };
                return Err(BrowseError::NotFound(format!(
                    "the ledger has not reached {} yet, since {whose} {}; `now` stands for the present",
                    date(time),
                    date(last.unwrap_or_default())
                )));
            }
        }
        let mut asked = BTreeSet::new();
        while let Some(replica) = self.next_source(&mut asked).await {
            let query = Query::Before { time, later };
            let why = match ask_past(self.client_of(&replica), &replica, query).await {
                Ok(Reply::Before(height)) if height < later => {
                    let (Ok(before), Ok(after)) =
                        (self.time_of(height).await, self.time_of(height.next()).await)
                    else {
                        continue;
                    };
                    if before < Some(time) && after >= Some(time) {
                        return Ok(Located { height, time: before, next_time: after });
                    }
                    NoReply::Wrong(format!("named a wrong block for {}", date(time)))
                }
                Ok(_) => NoReply::unfitting(),
                Err(why) => why,
            };
            self.pass_over(&replica, why);
        }
        Err(self.past_unavailable(&format!("the block of {}", date(time))))
    }

    async fn time_of(&mut self, height: Sequence) -> Result<Option<Timestamp>, BrowseError> {
        Ok(self.certain_header(height).await?.map(|it| it.timestamp))
    }

    /// The header of a block, as certain as a page of the past is; `None` for the height 0.
    pub(super) async fn certain_header(
        &mut self,
        height: Sequence,
    ) -> Result<Option<BlockHeader>, BrowseError> {
        if height == Sequence(0) {
            return Ok(None);
        }
        match self.header(height).await {
            Ok(found) if self.core.is_certain(&found) => Ok(Some(found.header)),
            Err(error @ (BrowseError::NoBlock { .. } | BrowseError::Client(_))) => Err(error),
            Ok(_) | Err(_) => Err(self.past_unavailable(&format!("block {height}"))),
        }
    }

    /// A height that covers all acknowledged writes. Only a cluster that has no barriers yet needs a new block for that.
    async fn present_height(&mut self) -> Result<Sequence, BrowseError> {
        if !self.client.observes() && self.client.cluster_version() >= ClusterVersion::GOVERNED {
            match self.client.barrier().await {
                Ok(tip) => return self.follow_members().await.map(|_| tip.height),
                Err(CallFailure::Client(error)) => return Err(error.into()),
                Err(CallFailure::Refused(_) | CallFailure::NotSwitched) => {}
            }
        }
        self.add_block().await
    }

    /// Has an empty transaction ordered, and returns its height. An observer orders nothing, so its last block has to do.
    async fn add_block(&mut self) -> Result<Sequence, BrowseError> {
        if self.client.observes() {
            return Ok(self.client.recent_height().await?);
        }
        let nothing = wire::encode(&Transaction::default());
        let proven = self.client.order(nothing, false, Instant::now()).await?;
        let height = Committed::new(proven, false)?.height;
        self.follow_members().await?;
        Ok(height)
    }
}
