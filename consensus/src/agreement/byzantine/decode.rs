//! Turns a peer's bytes into a verified [`Message`]. No other module does.
//!
//! Cheap checks come first: size, sender and epoch, then the window and whether the message is known already.
//! Signatures come last, so that a hostile message causes little work. The engine itself checks what only it knows:
//! clocks, the log, what it asked for. In a batch that this replica asked for, or that a commit certificate proves, the
//! clients' signatures are not checked: a correct replica verified them before it voted.

use super::certificate::{
    CertificateError, Keys, PreparedCertificate, Statement, primary, verify_checkpoint,
    view_changes_needed,
};
use super::evidence::{forged_request, two_values};
use super::frame::Large;
use super::message::{Decided, Message, NewView, OwnVotes, PrePrepare, Sealed, ViewChange, Vote};
use super::progress::{Phase, Progress};
use super::{BODIES_AHEAD, rules, vouching};
use crate::agreement::engine::{DecodeContext, Reject};
use crate::agreement::requests::FORWARD_ITEMS_MAX;
use crate::common::authorize;
use crate::common::configuration::Configuration;
use crate::common::limits::{self, REPLICAS_MAX};
use crate::common::membership::Membership;
use crate::common::message::{
    Attestation, Batch, Change, Checkpoint, CheckpointCertificate, CheckpointVote, Configure,
    EpochEnd, Rejoin, SignedRequest, kind,
};
use crate::common::quorum::Faults;
use crate::common::types::{Epoch, ReplicaId, Sequence, View};
use crate::common::version::{ClusterVersion, Consent, Switch};
use crate::common::wire;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::signature::{Signature, Signed};
use conclave_crypto::{mistake, reached};
use std::sync::Arc;

/// The bytes with which a frame of PRE-PREPARE, PREPARE or COMMIT begins: variant and vote.
const VOTE_BYTES: usize = 4 + 8 + 8 + 8 + 32 + 64;

/// Bytes of the largest VIEW-CHANGE of `n` members over a window of `window`.
pub(super) const fn view_change_bytes_max(n: usize, window: usize) -> usize {
    let quorum = Faults::Byzantine.of(n).quorum();
    let prepared = 56 + 64 + 8 + (quorum - 1) * 66;
    let certificate = 1 + 8 + 8 + 32 + 32 + 8 + quorum * 66;
    4 + 8 + 8 + 2 + 8 + certificate + 8 + window * prepared + 64
}

/// Bytes of the largest NEW-VIEW.
pub(super) const fn new_view_bytes_max(n: usize, window: usize) -> usize {
    4 + 8 + 8 + 8 + Faults::Byzantine.of(n).quorum() * 34 + 8 + window * 120 + 64
}

/// Bytes of the largest OWN-VOTES: two votes for each slot, VIEW-CHANGE, NEW-VIEW and CHECKPOINT.
pub(super) const fn own_votes_bytes_max(n: usize, window: usize) -> usize {
    let votes = 4 + 8 + 8 + window * 2 * (1 + 56 + 64);
    votes + view_change_bytes_max(n, window) + new_view_bytes_max(n, window) + 256
}

// The largest legal control frame of 31 members with the default window fits its cap.
const _: () = assert!(view_change_bytes_max(31, 256) <= wire::CONTROL_BYTES_MAX);
const _: () = assert!(new_view_bytes_max(31, 256) <= wire::CONTROL_BYTES_MAX);
// With every window for which a VIEW-CHANGE fits its cap, OWN-VOTES fits the cap of a frame with batches.
const _: () = assert!(own_votes_bytes_max(4, 3_190) <= wire::FRAME_BYTES_MAX);
const _: () = assert!(own_votes_bytes_max(31, 256) <= wire::FRAME_BYTES_MAX);
const _: () = assert!(VOTE_BYTES + 8 + (4 << 20) + (1 << 20) <= wire::FRAME_BYTES_MAX);

pub(super) fn decode(
    context: &DecodeContext<Progress>,
    from: ReplicaId,
    bytes: &[u8],
) -> Result<Message, Reject> {
    let (message, rest) = bytes.split_at_checked(4).ok_or(Reject::Malformed("frame"))?;
    let large =
        Large::numbered(u32::from_le_bytes(message.try_into().expect("split at four bytes")));
    let limit = if large.is_some() { wire::FRAME_BYTES_MAX } else { wire::CONTROL_BYTES_MAX };
    if bytes.len() > limit {
        return Err(Reject::Malformed("larger than its kind allows"));
    }
    let decoder = Decoder { context, from };
    // Of PRE-PREPARE and DECIDED, the part before the batch is checked first.
    if large == Some(Large::PrePrepare) {
        let head = rest.get(..VOTE_BYTES - 4).ok_or(Reject::Malformed("PRE-PREPARE"))?;
        decoder.pre_prepare_head(&parse(head)?)?;
    }
    if large == Some(Large::Decided) {
        let head = rest.get(..56).ok_or(Reject::Malformed("DECIDED"))?;
        decoder.decided_head(&parse(head)?)?;
    }
    // A FORWARD for another primary is refused before it is parsed. It is no fault: its sender may be a view ahead or
    // behind.
    if large == Some(Large::Forward) && decoder.primary(context.progress.view) != context.me {
        return Err(Reject::View);
    }
    let mut message: Message = parse(bytes)?;
    if rules::needs_a_vote(&message) {
        decoder.key()?;
    }
    if let Message::Forward(requests) = &mut message {
        decoder.skip_refused(requests);
    }
    decoder.check(&message)?;
    if let Message::PrePrepare(message) = &mut message {
        message.unchecked = vouching::left_to_others(context, message);
    }
    Ok(message)
}

fn parse<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, Reject> {
    wire::decode(bytes, wire::FRAME_BYTES_MAX).map_err(|_| Reject::Malformed("encoding"))
}

struct Decoder<'a> {
    context: &'a DecodeContext<Progress>,
    from: ReplicaId,
}

impl Decoder<'_> {
    fn check(&self, message: &Message) -> Result<(), Reject> {
        match message {
            Message::PrePrepare(message) => self.pre_prepare(message),
            Message::Prepare(vote) => self.vote(vote, kind::PREPARE, Phase::Prepared, "PREPARE"),
            Message::Commit(vote) => self.vote(vote, kind::COMMIT, Phase::Decided, "COMMIT"),
            Message::Checkpoint(vote) => self.checkpoint(vote),
            Message::ViewChange(message) => self.view_change(message),
            Message::NewView(message) => self.new_view(message),
            Message::Suspect { epoch, view } => {
                self.epoch(*epoch)?;
                if *view < self.context.progress.view { Err(Reject::View) } else { Ok(()) }
            }
            Message::Forward(requests) => self.forward(requests),
            Message::Body { batch, .. } => check_batch_size(batch, self.configuration()),
            Message::Consents(consents) => self.consents(consents),
            Message::Decided(message) => self.decided(message),
            Message::Stable(certificate) => self.stable(certificate),
            Message::EpochEnd(end) => self.epoch_end(end),
            Message::Rejoin(rejoin) => self.rejoin(rejoin, Some(self.from)),
            Message::OwnVotes(own) => self.own_votes(own),
            Message::Proposed(vote) => self.proposed(vote),
            Message::Status(report) => {
                if report.changes.len() > REPLICAS_MAX {
                    return Err(Reject::Cap("senders of VIEW-CHANGEs"));
                }
                Ok(())
            }
            Message::FetchBatch { .. }
            | Message::FetchViewChange { .. }
            | Message::FetchDecided { .. }
            | Message::OwnVotesQuery { .. } => Ok(()),
        }
    }

    /// The key of the sender, if it is a voter.
    fn key(&self) -> Result<&VerifyingKey, Reject> {
        self.context.progress.keys.get(&self.from).ok_or(Reject::Sender)
    }

    fn configuration(&self) -> &Configuration {
        &self.context.progress.configuration
    }

    fn epoch(&self, epoch: Epoch) -> Result<(), Reject> {
        match epoch.cmp(&self.context.progress.epoch) {
            std::cmp::Ordering::Less => Err(Reject::EpochPast(epoch)),
            std::cmp::Ordering::Equal => Ok(()),
            std::cmp::Ordering::Greater => Err(Reject::EpochFuture(epoch)),
        }
    }

    /// Checks that a sequence lies in the window, or up to `ahead` above it.
    fn window(&self, sequence: Sequence, ahead: u64) -> Result<(), Reject> {
        let Progress { low, high, .. } = self.context.progress;
        if sequence > low && sequence <= high.plus(ahead) { Ok(()) } else { Err(Reject::Window) }
    }

    /// Checks epoch, view, window and phase of a vote. Votes of later views and just above the window pass: the engine
    /// keeps a few of them.
    fn relevant(&self, statement: &Statement, over: Phase) -> Result<(), Reject> {
        self.epoch(statement.epoch)?;
        if rules::is_of_an_earlier_view(statement.view, self.context.progress.view) {
            return Err(Reject::View);
        }
        self.window(statement.sequence, BODIES_AHEAD)?;
        if statement.view == self.context.progress.view && self.phase(statement.sequence) >= over {
            return Err(Reject::Known);
        }
        Ok(())
    }

    fn phase(&self, sequence: Sequence) -> Phase {
        let index = sequence.0.saturating_sub(self.context.progress.low.0.saturating_add(1));
        let index = usize::try_from(index).unwrap_or(usize::MAX);
        self.context.progress.phases.get(index).copied().unwrap_or(Phase::Open)
    }

    fn primary(&self, view: View) -> ReplicaId {
        primary(&self.context.membership, view)
    }

    /// Checks that the sender signed the statement as a vote of this kind.
    fn signature(
        &self,
        statement: &Statement,
        kind: u8,
        signature: &Signature,
        name: &'static str,
    ) -> Result<(), Reject> {
        if mistake!("vote-signature-unchecked") {
            return Ok(());
        }
        self.key()?
            .verify(&statement.covered(&self.context.cluster, kind), signature)
            .map_err(|_| Reject::Signature(name))
    }

    fn vote(&self, vote: &Vote, kind: u8, over: Phase, name: &'static str) -> Result<(), Reject> {
        self.relevant(&vote.statement, over)?;
        if kind == kind::PREPARE && self.primary(vote.statement.view) == self.from {
            return Err(Reject::Sender);
        }
        self.signature(&vote.statement, kind, &vote.signature, name)
    }

    fn pre_prepare_head(&self, vote: &Vote) -> Result<(), Reject> {
        self.relevant(&vote.statement, Phase::Prepared)?;
        if self.primary(vote.statement.view) != self.from {
            return Err(Reject::Sender);
        }
        self.signature(&vote.statement, kind::PRE_PREPARE, &vote.signature, "PRE-PREPARE")
    }

    fn pre_prepare(&self, message: &PrePrepare) -> Result<(), Reject> {
        let batch = &message.batch;
        check_batch_size(batch, self.configuration())?;
        if batch.digest() != message.vote.statement.digest {
            return Err(Reject::Protocol("PRE-PREPARE names another batch"));
        }
        if let Some(change) = &batch.change {
            if !batch.requests.is_empty() || !batch.checkpoint {
                return Err(Reject::Protocol("a change stands alone in a marked batch"));
            }
            match change {
                Change::Rejoin(rejoin) => self.rejoin(rejoin, None)?,
                Change::Version(switch) => self.switch(switch)?,
                Change::Configure(configure) => self.configure(configure)?,
            }
        }
        self.bundles(batch)?;
        if vouching::left_to_others(self.context, message) {
            return self.request_sizes(&batch.requests);
        }
        self.requests(&batch.requests).map_err(|reason| {
            let forged = matches!(reason, Reject::Signature(_));
            if forged { forged_request(self.from, message) } else { reason }
        })
    }

    /// Checks that a batch has no bundled request before the switch, since replicas of earlier releases could not follow.
    /// Such a proposal is no evidence, which those releases could not verify.
    fn bundles(&self, batch: &Batch) -> Result<(), Reject> {
        if self.configuration().is_governed()
            || !batch.requests.iter().any(|request| request.is_bundled())
            || mistake!("bundle-prepared-before-switch")
        {
            return Ok(());
        }
        Err(Reject::Protocol("a bundle before the switch"))
    }

    /// Checks that a switch will take effect. A void one would stop the replicas that cannot decode it, although their
    /// operators were not left behind.
    fn switch(&self, switch: &Switch) -> Result<(), Reject> {
        let Configuration { version, members, .. } = self.configuration();
        if switch.is_valid(*version, members, Faults::Byzantine, &self.context.cluster)
            || mistake!("switch-prepared-unchecked")
        {
            return Ok(());
        }
        Err(Reject::Protocol("a switch without the consents that it needs"))
    }

    /// Checks that the epoch's version knows this change, and that a cluster could run with its voters and limits.
    fn configure(&self, Configure { members, limits, .. }: &Configure) -> Result<(), Reject> {
        if !self.configuration().is_governed() && !mistake!("encoding-above-version-prepared") {
            return Err(Reject::Protocol("a change that the cluster's version does not know"));
        }
        let fits = (Faults::Byzantine.voters_min()..=REPLICAS_MAX).contains(&members.len())
            && members.is_sorted_by(|one, next| one.id < next.id)
            && limits::check(limits, members.len()).is_ok();
        if fits { Ok(()) } else { Err(Reject::Protocol("voters or limits that no cluster has")) }
    }

    fn consents(&self, consents: &[Signed<Consent>]) -> Result<(), Reject> {
        let Configuration { version, members, .. } = self.configuration();
        if *version >= ClusterVersion::NEWEST {
            return Err(Reject::Known);
        }
        if !consents.is_sorted_by(|one, next| one.value.replica < next.value.replica) {
            return Err(Reject::Protocol("consents that are not in id order"));
        }
        let checked = &self.context.progress.checked_votes;
        if !consents.iter().all(|it| checked.is_authentic(it, members, &self.context.cluster)) {
            return Err(Reject::Signature("consent"));
        }
        Ok(())
    }

    /// Checks a proposal that a peer says it got from the primary of this view.
    fn proposed(&self, vote: &Vote) -> Result<(), Reject> {
        let Statement { epoch, view, sequence, .. } = vote.statement;
        self.epoch(epoch)?;
        if view != self.context.progress.view {
            return Err(Reject::View);
        }
        self.window(sequence, 0)?;
        let key = self.context.progress.keys.get(&self.primary(view)).ok_or(Reject::Sender)?;
        self.proposal_signature(vote, key)
    }

    /// Checks that the primary, whose key this is, signed the proposal.
    fn proposal_signature(&self, vote: &Vote, key: &VerifyingKey) -> Result<(), Reject> {
        if mistake!("shown-proposal-unchecked") {
            return Ok(());
        }
        key.verify(
            &vote.statement.covered(&self.context.cluster, kind::PRE_PREPARE),
            &vote.signature,
        )
        .map_err(|_| Reject::Signature("PRE-PREPARE"))
    }

    fn request_sizes(&self, requests: &[Arc<SignedRequest>]) -> Result<(), Reject> {
        if !requests.iter().all(|request| self.configuration().fits(request)) {
            return Err(Reject::Protocol("a request larger than the limits allow"));
        }
        Ok(())
    }

    fn is_registered(&self, request: &SignedRequest) -> bool {
        authorize::is_registered(&self.context.clients, &request.key().client)
    }

    /// Takes the requests out of a FORWARD that may not be ordered. Once clients and limits can change, a correct peer
    /// may forward such a request, and waits for the others beside it.
    fn skip_refused(&self, requests: &mut Vec<Arc<SignedRequest>>) {
        if self.configuration().is_governed() && !mistake!("forward-refused-whole") {
            requests.retain(|it| self.is_registered(it) && self.configuration().fits(it));
        }
    }

    fn requests(&self, requests: &[Arc<SignedRequest>]) -> Result<(), Reject> {
        self.request_sizes(requests)?;
        let DecodeContext { verifier, cluster, .. } = self.context;
        if verifier.verify_all(requests, cluster) {
            Ok(())
        } else {
            Err(Reject::Signature("request"))
        }
    }

    fn forward(&self, requests: &[Arc<SignedRequest>]) -> Result<(), Reject> {
        if requests.len() > FORWARD_ITEMS_MAX {
            return Err(Reject::Cap("forwarded requests"));
        }
        // In the queue each unknown client would get turns of its own.
        if !requests.iter().all(|request| self.is_registered(request)) {
            return Err(Reject::Protocol("forwards a request of nobody that the genesis names"));
        }
        self.requests(requests)
    }

    fn checkpoint(&self, vote: &Signed<CheckpointVote>) -> Result<(), Reject> {
        self.epoch(vote.value.checkpoint.epoch)?;
        if vote.value.replica != self.from {
            return Err(Reject::Sender);
        }
        self.window(vote.value.checkpoint.height, 0)?;
        self.checkpoint_signature(vote)
    }

    /// Checks that the sender signed the vote as a CHECKPOINT. An attestation of the block does not cover the state
    /// root.
    fn checkpoint_signature(&self, vote: &Signed<CheckpointVote>) -> Result<(), Reject> {
        if mistake!("attestation-taken-for-checkpoint") && self.attests(vote) {
            return Ok(());
        }
        vote.verify(self.key()?, &self.context.cluster).map_err(|_| Reject::Signature("CHECKPOINT"))
    }

    /// Whether the vote carries the signature of an attestation, which replicas put under replies of that block.
    fn attests(&self, vote: &Signed<CheckpointVote>) -> bool {
        let CheckpointVote { checkpoint, replica } = &vote.value;
        let Checkpoint { epoch, height, header, .. } = *checkpoint;
        let value = Attestation { epoch, height, header, replica: *replica };
        let attestation = Signed { value, signature: vote.signature };
        self.key().is_ok_and(|key| attestation.verify(key, &self.context.cluster).is_ok())
    }

    /// The signer need not be the sender: a replica fetches the V of a NEW-VIEW from the peer that sent the NEW-VIEW.
    fn view_change(&self, message: &Sealed<ViewChange>) -> Result<(), Reject> {
        let change = message.value();
        self.epoch(change.epoch)?;
        if change.view < self.context.progress.view || change.view.0 == 0 {
            return Err(Reject::View);
        }
        self.view_change_shape(change)?;
        let last = self.last_of(message)?;
        let key = self.context.progress.keys.get(&change.replica).ok_or(Reject::Sender)?;
        message
            .signed
            .verify(key, &self.context.cluster)
            .map_err(|_| Reject::Signature("VIEW-CHANGE"))?;
        if let Some(last) = last.filter(|last| last.value().view == change.view) {
            reached!("two VIEW-CHANGEs for one view");
            let evidence = two_values(change.replica, &last.signed, &message.signed);
            return Err(Reject::Proven("two VIEW-CHANGEs for one view", Box::new(evidence)));
        }
        if let Some(certificate) = &change.certificate {
            self.checkpoint_certificate(certificate)?;
        }
        change.prepared.iter().try_for_each(|certificate| self.prepared(certificate))
    }

    /// Another VIEW-CHANGE of the same signer for the same view, if one is known. The signer of both is faulty, so the
    /// message costs one signature check and its certificates are not looked at. A message that is known or older is
    /// refused before any signature is checked. A VIEW-CHANGE that a pending NEW-VIEW lacks passes in any case. So does
    /// a second one of this replica itself, which may have forgotten the first: the engine judges that.
    fn last_of(&self, message: &Sealed<ViewChange>) -> Result<Option<&Sealed<ViewChange>>, Reject> {
        let (change, known) = (message.value(), &self.context.progress.changes);
        let last = known.newest.get(&change.replica).filter(|last| {
            change.view <= last.value().view && !known.missing.contains(&message.name())
        });
        match last {
            Some(last) if change.view < last.value().view || message.name() == last.name() => {
                Err(Reject::Known)
            }
            last => Ok(last.filter(|_| change.replica != self.context.me).map(Arc::as_ref)),
        }
    }

    /// OSDI'99 §4.4: whether a VIEW-CHANGE is correct, apart from its signatures.
    fn view_change_shape(&self, change: &ViewChange) -> Result<(), Reject> {
        let proven = match &change.certificate {
            Some(certificate) => certificate.checkpoint.height == change.stable,
            // The base of the epoch is proven by the epoch's start; the engine knows it.
            None => true,
        };
        let high = change.stable.plus(self.context.limits.window);
        let inside = change.prepared.iter().all(|certificate| {
            let Statement { view, sequence, .. } = certificate.statement;
            view < change.view && sequence > change.stable && sequence <= high
        });
        let ordered = change
            .prepared
            .windows(2)
            .all(|pair| pair[0].statement.sequence < pair[1].statement.sequence);
        if proven && inside && ordered {
            Ok(())
        } else {
            Err(Reject::Protocol("VIEW-CHANGE is not correct"))
        }
    }

    /// Checks that the primary and enough backups signed a prepared certificate.
    fn prepared(&self, certificate: &PreparedCertificate) -> Result<(), Reject> {
        if mistake!("prepared-certificate-unchecked") {
            return Ok(());
        }
        let DecodeContext { cluster, membership, progress, .. } = &self.context;
        certificate
            .verify_remembering(cluster, membership, &progress.keys, &progress.checked_votes)
            .map_err(|error| rejected(error, "prepared certificate"))
    }

    /// Checks that a quorum signed the checkpoint.
    fn checkpoint_certificate(&self, certificate: &CheckpointCertificate) -> Result<(), Reject> {
        if mistake!("stable-checkpoint-unchecked") {
            return Ok(());
        }
        let DecodeContext { cluster, membership, progress, .. } = &self.context;
        verify_checkpoint(certificate, cluster, membership, &progress.keys)
            .map_err(|error| rejected(error, "checkpoint certificate"))
    }

    fn new_view(&self, message: &Sealed<NewView>) -> Result<(), Reject> {
        let value = message.value();
        self.epoch(value.epoch)?;
        if value.view < self.context.progress.view || value.view.0 == 0 {
            return Err(Reject::View);
        }
        let changes = &self.context.progress.changes;
        let repeats = |(view, name): &(View, Digest)| value.view < *view || *name == message.name();
        if changes.new_view == Some(message.name())
            || changes.pending.get(&self.from).is_some_and(repeats)
        {
            return Err(Reject::Known);
        }
        let membership = &self.context.membership;
        let ordered = value.changes.windows(2).all(|pair| pair[0].0 < pair[1].0);
        let members = value.changes.iter().all(|(id, _)| membership.contains(*id));
        if value.changes.len() != view_changes_needed(membership) || !ordered || !members {
            return Err(Reject::Protocol("V of NEW-VIEW is no quorum in id order"));
        }
        if value.proposals.len() as u64 > self.context.limits.window {
            return Err(Reject::Protocol("O of NEW-VIEW exceeds the window"));
        }
        let fits =
            |vote: &Vote| vote.statement.epoch == value.epoch && vote.statement.view == value.view;
        let gapless = value
            .proposals
            .windows(2)
            .all(|pair| pair[1].statement.sequence == pair[0].statement.sequence.next());
        if !value.proposals.iter().all(fits) || !gapless {
            return Err(Reject::Protocol("O of NEW-VIEW is not of its view, in order"));
        }
        let primary = self.primary(value.view);
        let key = self.context.progress.keys.get(&primary).ok_or(Reject::Sender)?;
        let cluster = &self.context.cluster;
        message.signed.verify(key, cluster).map_err(|_| Reject::Signature("NEW-VIEW"))?;
        for vote in &value.proposals {
            key.verify(&vote.statement.covered(cluster, kind::PRE_PREPARE), &vote.signature)
                .map_err(|_| Reject::Signature("PRE-PREPARE of a NEW-VIEW"))?;
        }
        Ok(())
    }

    /// The members that decided this slot of this epoch, and their keys, if this replica can use a decided batch there.
    fn members_that_decided(&self, statement: &Statement) -> Result<(&Membership, &Keys), Reject> {
        if statement.sequence <= self.context.progress.delivered {
            return Err(Reject::Known);
        }
        if statement.epoch == self.context.progress.epoch {
            return Ok((&self.context.membership, &self.context.progress.keys));
        }
        let mut past_epochs = self.context.progress.earlier.iter();
        match past_epochs.find(|past| past.membership.epoch == statement.epoch) {
            Some(past) if statement.sequence <= past.end => Ok((&past.membership, &past.keys)),
            // Batches that an epoch decided above its end are void.
            Some(_) => Err(Reject::Protocol("decided above its epoch's end")),
            None if statement.epoch > self.context.progress.epoch => {
                Err(Reject::EpochFuture(statement.epoch))
            }
            None => Err(Reject::EpochPast(statement.epoch)),
        }
    }

    fn decided_head(&self, statement: &Statement) -> Result<(), Reject> {
        self.members_that_decided(statement).map(|_| ())
    }

    fn decided(&self, message: &Decided) -> Result<(), Reject> {
        let statement = &message.certificate.statement;
        if message.batch.digest() != statement.digest {
            return Err(Reject::Protocol("the certificate decides another batch"));
        }
        let (membership, keys) = self.members_that_decided(statement)?;
        message
            .certificate
            .verify(&self.context.cluster, membership, keys)
            .map_err(|error| rejected(error, "commit certificate"))
    }

    fn stable(&self, certificate: &CheckpointCertificate) -> Result<(), Reject> {
        self.epoch(certificate.checkpoint.epoch)?;
        if certificate.checkpoint.height <= self.context.progress.low {
            return Err(Reject::Known);
        }
        self.checkpoint_certificate(certificate)
    }

    fn epoch_end(&self, end: &EpochEnd) -> Result<(), Reject> {
        self.epoch(end.header.epoch)?;
        check_epoch_end(
            end,
            &self.context.cluster,
            (&self.context.membership, self.configuration()),
            &self.context.progress.keys,
        )
    }

    /// Checks a Rejoin and its signature. `sender` is set if it came in a message of its own.
    fn rejoin(&self, rejoin: &Signed<Rejoin>, sender: Option<ReplicaId>) -> Result<(), Reject> {
        self.rejoin_epoch(&rejoin.value)?;
        if sender.is_some_and(|sender| sender != rejoin.value.replica) {
            return Err(Reject::Sender);
        }
        let key = self.context.progress.keys.get(&rejoin.value.replica).ok_or(Reject::Sender)?;
        rejoin.verify(key, &self.context.cluster).map_err(|_| Reject::Signature("REJOIN"))
    }

    /// Checks that a Rejoin is of the epoch in force, so that nobody can replay an old one.
    fn rejoin_epoch(&self, rejoin: &Rejoin) -> Result<(), Reject> {
        if mistake!("rejoin-of-another-epoch-accepted") { Ok(()) } else { self.epoch(rejoin.epoch) }
    }

    /// The votes in this message are the receiver's own. The engine asked for them and verifies them.
    fn own_votes(&self, own: &OwnVotes) -> Result<(), Reject> {
        if own.votes.len() as u64 > self.context.limits.window.saturating_mul(3) {
            return Err(Reject::Cap("own votes"));
        }
        Ok(())
    }
}

fn rejected(error: CertificateError, name: &'static str) -> Reject {
    match error {
        CertificateError::Signature(_) => Reject::Signature(name),
        CertificateError::Malformed
        | CertificateError::Subject
        | CertificateError::Signers
        | CertificateError::Key(_) => Reject::Protocol("a certificate of the wrong shape"),
    }
}

/// The limits spare changes and governance, or a limit that is too low would keep its correction from being ordered.
fn check_batch_size(batch: &Batch, configuration: &Configuration) -> Result<(), Reject> {
    let is_change = batch.change.is_some()
        && batch.requests.is_empty()
        && batch.bytes().len() <= wire::CONTROL_BYTES_MAX
        && !mistake!("limits-bind-changes");
    if is_change || batch.change.is_none() && configuration.spares_batch(batch) {
        return Ok(());
    }
    let limits = &configuration.limits;
    if batch.requests.len() > limits.batch_requests_max as usize
        || batch.bytes().len() > limits.batch_bytes_max as usize + BATCH_OVERHEAD
    {
        return Err(Reject::Protocol("a batch larger than the limits allow"));
    }
    Ok(())
}

/// The most bytes that a batch has beside its requests: timestamp, mark, the count. Rounded up.
const BATCH_OVERHEAD: usize = 256;

/// Whether this proves how `membership`'s epoch ended: a quorum of its CHECKPOINTs at a block whose
/// batch carries a change, and the members that follow from it.
fn check_epoch_end(
    end: &EpochEnd,
    cluster: &Digest,
    (membership, configuration): (&Membership, &Configuration),
    keys: &Keys,
) -> Result<(), Reject> {
    let EpochEnd { header, certificate, next, batch } = end;
    let checkpoint = &certificate.checkpoint;
    let follows = batch.change.as_ref().and_then(|change| change.next(membership));
    let digest = batch.change.as_ref().map(|change| configuration.after(change).members_digest);
    let fits = header.epoch == membership.epoch
        && header.next_epoch == membership.epoch.next()
        && header.height == checkpoint.height
        && header.hash() == checkpoint.header
        && header.batch == batch.digest()
        && digest == Some(header.membership)
        && follows.as_ref() == Some(next);
    if !fits {
        return Err(Reject::Protocol("not the end of its epoch"));
    }
    check_last_checkpoint(certificate, cluster, membership, keys)
}

/// Checks that a quorum of an epoch's members signed the checkpoint with which the epoch ends.
fn check_last_checkpoint(
    certificate: &CheckpointCertificate,
    cluster: &Digest,
    membership: &Membership,
    keys: &Keys,
) -> Result<(), Reject> {
    if mistake!("epoch-end-unchecked") {
        return Ok(());
    }
    verify_checkpoint(certificate, cluster, membership, keys)
        .map_err(|error| rejected(error, "checkpoint certificate"))
}
