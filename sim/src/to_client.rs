//! The frames that replicas send to clients, as one type.

use crate::structure::decode;
use conclave_protocol::frames::client_wire::NodeFrame;
use conclave_protocol::frames::epoch_wire::{self, Announcement};
use conclave_protocol::frames::{browse_wire, feed_wire, read_wire};
use conclave_protocol::wire::{self, FRAME_BYTES_MAX};
use serde::{Deserialize, Serialize};

/// Any frame that a simulated replica sends to a client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToClient {
    /// A frame of the session's protocol.
    Session(NodeFrame),
    /// The news of an epoch.
    Announcement(Box<Announcement>),
    /// The reply to a read.
    Read(read_wire::ReadAnswer),
    /// A report of a feed.
    Report(feed_wire::FeedReport),
    /// The reply to a query about blocks.
    Browse(browse_wire::Frame<browse_wire::Reply>),
}

impl ToClient {
    /// Decodes a frame as a client does.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if browse_wire::is_in(bytes) {
            browse_wire::Frame::decode(bytes, FRAME_BYTES_MAX).ok().map(Self::Browse)
        } else if feed_wire::is_in(bytes) {
            feed_wire::FeedReport::decode(bytes).ok().map(Self::Report)
        } else if epoch_wire::is_in(bytes) {
            Announcement::decode(bytes).ok().map(Box::new).map(Self::Announcement)
        } else if read_wire::is_in(bytes) {
            read_wire::decode(bytes, FRAME_BYTES_MAX).ok().map(Self::Read)
        } else {
            decode(bytes).map(Self::Session)
        }
    }

    /// The bytes of the frame on the wire.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Session(frame) => wire::encode(frame),
            Self::Announcement(announcement) => announcement.encode(),
            Self::Read(answer) => read_wire::encode(answer),
            Self::Report(report) => report.encode(),
            Self::Browse(frame) => frame.encode(),
        }
    }
}
