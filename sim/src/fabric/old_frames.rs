//! Copies of frames that the network may deliver again many terms later.
//!
//! A late frame is late by a fraction of a second, and a replica seldom leads twice in that time. So the last frames of
//! each kind on each link are kept without a time limit: the replies to a leader are still here when it leads again.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

type Frame = Arc<Vec<u8>>;

/// Frames that are kept of one kind on one link.
const KEPT_MAX: usize = 4;

/// The frames that are kept.
#[derive(Default)]
pub struct OldFrames {
    is_keeping: bool,
    /// By sender, receiver and first byte, which is the kind of message.
    frames: BTreeMap<(u16, u16, u8), VecDeque<Frame>>,
}

impl OldFrames {
    /// Keeps frames from now on.
    pub(crate) fn start_keeping(&mut self) {
        self.is_keeping = true;
    }

    /// Notes a frame that is sent.
    pub fn keep(&mut self, from: u16, to: u16, frame: &Arc<Vec<u8>>) {
        let Some(kind) = frame.first().filter(|_| self.is_keeping) else { return };
        let kept = self.frames.entry((from, to, *kind)).or_default();
        if kept.len() == KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back(Frame::clone(frame));
    }

    /// Each frame with its sender and receiver.
    #[must_use]
    pub fn all(&self) -> Vec<(u16, u16, Arc<Vec<u8>>)> {
        let links = self.frames.iter();
        links
            .flat_map(|((from, to, _), kept)| kept.iter().map(|it| (*from, *to, Frame::clone(it))))
            .collect()
    }
}
