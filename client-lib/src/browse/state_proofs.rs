//! Fetches rows of a certified state, and the old headers that this state proves.

use conclave_client_core::browser_core::{NoReply, StateTally, extend_headers};
use conclave_client_core::header_chain::HeaderChain;
use conclave_protocol::anchors::SUBMITTED_MAX;
use conclave_protocol::frames::browse_wire::{Query, Reply};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::Transaction;
use conclave_protocol::membership::Member;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::receipt::ValueProof;
use conclave_protocol::state_proof::{ProvenState, RowName};
use conclave_protocol::types::Sequence;
use std::collections::BTreeSet;
use tokio::time::timeout;

use super::{BrowseError, Browser};
use crate::error::ClientError;

/// The headers with which an owner can lower the lowest anchor.
#[derive(Debug)]
#[non_exhaustive]
pub struct Unanchored {
    /// The height of the lowest anchor.
    pub lowest: Sequence,
    /// The content of one `Operation::Anchor`; empty if no lower header can be had.
    pub headers: Vec<BlockHeader>,
    /// The reason why no replica supplied the header below these.
    pub missing: Option<BrowseError>,
}

impl Browser {
    /// Fetches the proof of a key's value, or of its absence.
    ///
    /// The proof shows every write that was acknowledged before the call: this orders a read, and waits a few seconds
    /// for a checkpoint above it. With a client whose reads are [stale](Consistency::Stale), it may be of any age.
    ///
    /// # Errors
    /// When the cluster has no proofs, the key cannot be read, or no checkpoint becomes stable in time.
    pub async fn value_proof(&mut self, key: &[u8]) -> Result<ValueProof, BrowseError> {
        self.require_signatures()?;
        let (bytes, limit) = (key.len(), self.client.limits().key_bytes_max as usize);
        if bytes > limit {
            let why = format!("the key has {bytes} bytes; at most {limit} are allowed");
            return Err(ClientError::Invalid(why).into());
        }
        let mut least = Sequence(1);
        if self.client.consistency() != Consistency::Stale {
            // A liar could lower the height of a quorum read.
            let client = self.client.clone().with_quorum_reads(false);
            least = client.transact(&Transaction::default()).await?.height;
        }
        let state = self.state(&[RowName::Store(key.to_vec())], least, |_| true).await?;
        Ok(ValueProof::new(key, &state, &self.core.chain).expect("the row was asked for"))
    }

    /// Fetches the next headers below the lowest anchor, as the state after the block `least` or a later one has it.
    ///
    /// # Errors
    /// When that state cannot be had, or has no anchors.
    pub async fn unanchored(&mut self, least: Sequence) -> Result<Unanchored, BrowseError> {
        self.require_signatures()?;
        let state = self.state(&[RowName::LowestAnchor], least, |_| true).await?;
        if state.anchor_above(Sequence(0)).is_none() {
            return Err(BrowseError::NotFound(
                "the cluster has no anchors before version 3".into(),
            ));
        }
        let mut chain = HeaderChain::above(Sequence(0), &state);
        let lowest = chain.top();
        if lowest <= Sequence(1) {
            return Ok(Unanchored { lowest, headers: Vec::new(), missing: None });
        }
        let missing = self.extend(&mut chain, lowest.minus(SUBMITTED_MAX as u64 - 1)).await.err();
        let headers = Some(chain.headers_above(Sequence(0))).filter(|it| it.len() > 1);
        Ok(Unanchored { lowest, headers: headers.unwrap_or_default(), missing })
    }

    /// Proves rows at a checkpoint of at least this height, and waits for such a checkpoint unless the height is 0. If no state
    /// `suffices`, this returns the newest one.
    pub(super) async fn state(
        &mut self,
        names: &[RowName],
        least: Sequence,
        suffices: impl Fn(&ProvenState) -> bool,
    ) -> Result<ProvenState, BrowseError> {
        let mut replies = self.ask_all(&Query::Prove { rows: names.to_vec(), least });
        let mut tally = StateTally::default();
        while let Some((replica, reply)) = self.next(&mut replies).await {
            let Reply::Prove(proof) = reply else {
                self.pass_over(&replica, NoReply::unfitting());
                continue;
            };
            if proof.checkpoint.header.membership != self.core.chain.members().digest() {
                // The members may have changed during the wait. If they cannot be learned, the proof fails below.
                let _ = self.learn_epochs().await;
            }
            match proof.verify(&self.core.chain, names, least) {
                Ok(state) => {
                    if let Some(state) = tally.count(&self.core, (replica, state), &suffices) {
                        return Ok(state);
                    }
                }
                Err(error) => self.pass_over(&replica, error.into()),
            }
        }
        tally.newest.ok_or_else(|| self.unavailable("a proof of the state"))
    }

    /// Fills a chain down to this height, unless that takes more than `headers_max` headers.
    pub(super) async fn chain_down_to(
        &mut self,
        mut chain: HeaderChain,
        height: Sequence,
        headers_max: u64,
    ) -> Result<&HeaderChain, BrowseError> {
        if chain.top().minus(headers_max) > height {
            return Err(BrowseError::NotFound(format!(
                "block {height} has no anchor within {headers_max} blocks; once the cluster has version 3, an owner \
                 adds the anchors with `conclave anchor`"
            )));
        }
        if let Some(known) =
            self.last_headers.take_if(|it| (height..=chain.top()).contains(&it.top()))
        {
            self.extend(&mut chain, known.top().next()).await?;
            chain.append(known);
        }
        self.extend(&mut chain, height).await?;
        Ok(self.last_headers.insert(chain))
    }

    /// Takes headers down to this height from one replica for as long as they hold, and then from the next one.
    async fn extend(
        &mut self,
        chain: &mut HeaderChain,
        lowest: Sequence,
    ) -> Result<(), BrowseError> {
        let mut asked = BTreeSet::new();
        // An observer that lacked the highest headers may have those that the voters have pruned, so a second round
        // follows if the first one got any.
        let mut first = chain.query(lowest);
        while let Some(query @ Query::Headers { highest, .. }) = chain.query(lowest) {
            if let Some(replica) = self.next_source(&mut asked).await {
                // A liar could send each page just in time.
                let fetch =
                    timeout(self.client.timeout(), self.extend_from(&replica, chain, lowest));
                if let Err(why) = fetch.await.unwrap_or(Err(NoReply::Silent)) {
                    self.pass_over(&replica, why);
                }
            } else if first.take().is_some_and(|first| first != query) {
                asked.clear();
            } else {
                return Err(self.unavailable(&format!("the header of block {highest}")));
            }
        }
        Ok(())
    }

    async fn extend_from(
        &self,
        replica: &Member,
        chain: &mut HeaderChain,
        lowest: Sequence,
    ) -> Result<(), NoReply> {
        while let Some(query @ Query::Headers { limit, .. }) = chain.query(lowest) {
            extend_headers(chain, limit, self.ask(replica, &query).await?)?;
        }
        Ok(())
    }
}
