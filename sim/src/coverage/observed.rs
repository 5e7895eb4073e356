//! Coverage marks for rules that show in what a replica sends, refuses, executes and reports, so that the product needs
//! no line for them. [`super`] lists them with the marks in the product.

use crate::check::Fact;
use crate::engine::AnyMessage;
use conclave_crypto::reached;
use conclave_engines::engine::Reject;
use conclave_engines::pbft::message::Message;
use conclave_engines::raft;
use conclave_engines::raft::family::message::Succession;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kind;
use conclave_protocol::message::BatchChange;
use conclave_protocol::outcome::Outcome;

/// Counts the marks that this fact shows; `interval` is the number of blocks between checkpoints.
pub(crate) fn see(fact: &Fact<'_>, interval: u64) {
    super::kinds::see(fact);
    match fact {
        Fact::Sent { message: AnyMessage::Raft(message), .. } => sent_by_raft(message),
        Fact::Sent { message: AnyMessage::Succession(Succession::Promise { .. }), .. } => {
            reached!("a term is promised");
        }
        Fact::Sent { message, .. } => message.in_pbft_terms().iter().for_each(|it| sent(it)),
        Fact::Read { consistency: Consistency::Lease, .. } => {
            reached!("a read is answered by a lease");
        }
        Fact::Read { .. } => reached!("a read is answered after a round of heartbeats"),
        Fact::Rejected { reason, .. } => refused(reason),
        Fact::Executed { executed, .. } => {
            let batch = &executed.batch;
            if executed.header.timestamp > batch.timestamp {
                reached!("a block takes its parent's time");
            }
            let asks = batch.checkpoint || batch.change.is_some();
            if batch.timestamp.0 == 0 && !asks && batch.requests.is_empty() {
                reached!("a null batch is executed");
            }
            if batch.checkpoint && executed.checkpoint.is_none() {
                reached!("a mark that comes too soon makes no checkpoint");
            }
        }
        Fact::Checkpointed { done, .. } if done.height.0.is_multiple_of(interval) => {
            reached!("a checkpoint at a multiple of the interval");
        }
        Fact::Checkpointed { .. } => reached!("a checkpoint because of a mark or a change"),
        Fact::Stepped { status, height, waiting, .. } => {
            if *waiting > 0 {
                reached!("effects wait for the journal");
            }
            if status.normal && status.proven > *height {
                reached!("who votes is behind in executing");
            }
        }
        Fact::Started { boot, .. } if *boot > 1 => {
            reached!("a process starts from what its disks hold")
        }
        Fact::Answered { completion, .. } => match completion.outcome {
            Outcome::Refused(_) => reached!("a client believes a refusal"),
            _ => reached!("a client believes f+1 equal answers"),
        },
        Fact::Installed { .. } => reached!("a ledger takes a whole state"),
        Fact::Kept { .. } => reached!("the file of a proof is kept"),
        Fact::Charged { throttled: true, .. } => reached!("an attacker has spent its budget"),
        Fact::Evidence { evidence, .. } => match evidence.kind {
            kind::PREPARE | kind::COMMIT => reached!("evidence of two votes"),
            _ => reached!("evidence against a leader"),
        },
        _ => {}
    }
}

fn sent_by_raft(message: &raft::message::Message) {
    use raft::message::Message;
    match message {
        Message::RequestVote { transfer: false, .. } => reached!("a follower stands for election"),
        Message::RequestVote { .. } => {
            reached!("a follower takes over because its leader asks it to")
        }
        Message::Refused { .. } => reached!("a follower lacks what new entries follow on"),
        Message::NewerTerm { .. } => reached!("who is in an earlier term is told of the newer one"),
        Message::Fetch { .. } => reached!("a follower asks for decided entries"),
        Message::NoBlocks { .. } => reached!("a ledger lacks the entries that a follower needs"),
        Message::Decided { .. } => reached!("decided entries are sent from a ledger"),
        Message::Forward(_) => reached!("a follower forwards what clients asked it"),
        _ => {}
    }
}

fn sent(message: &Message) {
    match message {
        Message::PrePrepare(it) if matches!(it.batch.change, Some(BatchChange::Rejoin(_))) => {
            reached!("a Rejoin is proposed")
        }
        Message::PrePrepare(it) if it.batch.requests.is_empty() => {
            reached!("an idle primary proposes a checkpoint");
        }
        Message::PrePrepare(it) if it.batch.requests.len() > 1 => {
            reached!("requests leave together in a batch");
        }
        Message::Suspect { .. } => reached!("SUSPECT is said"),
        Message::Forward(_) => reached!("a backup forwards what clients asked it"),
        Message::FetchBatch { .. } => reached!("a batch that is named and missing is asked for"),
        Message::Body { .. } => reached!("a batch is served by its digest"),
        Message::FetchViewChange { .. } => reached!("a VIEW-CHANGE is asked for by its name"),
        Message::Stable(_) => reached!("a laggard is sent a stable checkpoint"),
        Message::EpochEnd(_) => reached!("who is in an earlier epoch is told of its end"),
        Message::Rejoin(_) => reached!("who lost a journal asks to rejoin"),
        Message::OwnVotesQuery { .. } => reached!("own votes are asked for before the first vote"),
        Message::OwnVotes(own) if !own.votes.is_empty() => {
            reached!("a peer is told what it voted for");
        }
        Message::Proposed(_) => reached!("who voted otherwise is shown the proposal"),
        _ => {}
    }
}

/// Counts that too few replicas vouched for a batch in time, so that this one checks it.
pub(crate) fn late_check() {
    reached!("nobody vouches for a batch in time");
}

/// Counts the reason for which a frame or a message was refused.
pub(crate) fn refused(reason: &Reject) {
    match reason {
        Reject::Malformed(_) => reached!("what is no message is refused"),
        Reject::Signature(_) => reached!("a bad signature is refused"),
        Reject::Sender => reached!("what is not from its sender is refused"),
        Reject::EpochPast(_) => reached!("what is of an earlier epoch is refused"),
        Reject::EpochFuture(_) => reached!("what is of a later epoch is refused"),
        Reject::View => reached!("what is of another view is refused"),
        Reject::Window => reached!("what is outside of the window is refused"),
        Reject::Known => reached!("what is known or too late is refused"),
        Reject::Protocol("a timestamp far from our clock") => {
            reached!("a timestamp far from the own clock is refused");
        }
        Reject::Protocol("decided above its epoch's end") => {
            reached!("what is decided above the end of its epoch is refused");
        }
        Reject::Protocol(_) => reached!("what breaks a rule is refused"),
        Reject::Proven(..) => reached!("a request that nobody signed proves who proposed it"),
        Reject::Cap(_) => reached!("what is over a cap is refused"),
    }
}
