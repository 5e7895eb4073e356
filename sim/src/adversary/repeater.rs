//! The repeater: it says everything more than once.
//!
//! Tries: sends its votes and replies twice, with the lies of the attackers before it, so that one liar counts as two. When the
//! epoch ends it sends the latest ones again, so that they count among other members.
//! Stopped by: every tally has one place for each voter, and forgets the words of former members.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use crate::to_client::ToClient;
use conclave_engines::pbft::message::Message;
use conclave_ledger::executor::Executed;
use conclave_protocol::types::ReplicaId;
use std::collections::VecDeque;

/// The attack's name.
pub(crate) const NAME: &str = "repeater";

/// The votes, and the frames for clients, that it keeps for the next epoch.
const KEPT: usize = 16;

pub(super) fn attack() -> Attack {
    Attack {
        name: NAME,
        tries: "sends its votes and replies twice, and again in the next epoch",
        make: Make::Replica(|_| Box::new(Repeater::default())),
    }
}

#[derive(Default)]
struct Repeater {
    votes: VecDeque<(ReplicaId, Message)>,
    frames: VecDeque<(u16, ToClient)>,
    /// When it sends them again, after the end of an epoch.
    due_ms: Option<u64>,
}

fn twice<To, T: Clone>(kept: &mut VecDeque<(To, T)>, to: To, message: &T) -> SendVerdict<T> {
    kept.push_front((to, message.clone()));
    kept.truncate(KEPT);
    SendVerdict::Instead(vec![message.clone(); 2])
}

impl Adversary for Repeater {
    fn sending(
        &mut self,
        _: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match message {
            Message::PrePrepare(_) | Message::Status(_) => SendVerdict::Pass,
            _ => twice(&mut self.votes, to, message),
        }
    }

    fn telling(
        &mut self,
        _: &mut TraitorContext<'_>,
        client: u16,
        frame: &ToClient,
    ) -> SendVerdict<ToClient> {
        twice(&mut self.frames, client, frame)
    }

    fn announces(&self) -> bool {
        true
    }

    fn executed(&mut self, context: &mut TraitorContext<'_>, block: &Executed) {
        if block.header.next_epoch > block.header.epoch {
            self.due_ms = Some(context.now_ms + context.random.below(60));
        }
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if self.due_ms.take_if(|due_ms| *due_ms <= context.now_ms).is_some() {
            self.votes.iter().rev().for_each(|(to, vote)| context.send(*to, vote));
            self.frames.iter().rev().for_each(|(to, it)| context.answer_bytes(*to, it.encode()));
        }
    }
}
