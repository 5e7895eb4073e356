//! Fetches the ends of epochs from an unknown key at the address of a known replica.
//!
//! All replicas may have got new keys, or have been replaced on their hosts, while a client was away. With PBFT the
//! ends of epochs prove themselves, so it does not matter who sends them. Nothing else is sent to such a key or taken
//! from it.

use bytes::Bytes;
use conclave_config::dial::Host;
use conclave_crypto::quic::framing::{CloseCode, FRAME_HEADER, Hello, frame_header};
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::frames::epoch_wire::EPOCH_ENDS_MAX;
use conclave_protocol::frames::seal_wire;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::types::{Epoch, ReplicaId};
use conclave_protocol::wire::{self, FRAME_BYTES_MAX};
use tokio::time::timeout;

use super::{CONNECT_TIME, ConnectTarget, Inbound, Reporter, Streams, open};
use crate::socket::Sockets;

/// The most replies that one attempt takes. A stranger that is slow or never ends delays the next attempt to connect to
/// this one address, and nothing else.
const PAGES_MAX: usize = 256;

/// The settings for a connection to whichever key answers.
#[derive(Clone)]
pub(crate) struct Stranger {
    pub(crate) config: quinn::ClientConfig,
    /// The first epoch whose end is not known.
    pub(crate) from: Epoch,
}

/// Passes the ends that the key at the target's address sends to the driver. Stops at the first failure.
pub(super) async fn fetch_ends(
    target: &ConnectTarget,
    sockets: &Sockets,
    host: &mut Host,
    reporter: &Reporter,
) -> Option<()> {
    let Stranger { config, mut from } = target.stranger.clone()?;
    let anybody = ConnectTarget { replica: ReplicaId(Hello::NO_REPLICA), config, ..target.clone() };
    let mut streams = open(&anybody, sockets, host).await.ok()?;
    let mut all = Vec::new();
    let mut bytes = 0;
    for _ in 0..PAGES_MAX {
        let Ok(Some((ends, size))) = timeout(CONNECT_TIME, page(&mut streams, from)).await else {
            break;
        };
        let next =
            ends.last().filter(|_| ends.len() == EPOCH_ENDS_MAX).map(|it| it.header.next_epoch);
        all.extend(ends);
        bytes += size;
        match next {
            Some(next) if next > from && bytes < FRAME_BYTES_MAX => from = next,
            Some(_) | None => break,
        }
    }
    streams.connection.close(CloseCode::Shutdown.code(), b"");
    reporter.report(Inbound::Ends(target.replica, all)).await
}

/// Asks for the ends from this epoch on, and returns them with the size of their frame.
async fn page(streams: &mut Streams, from: Epoch) -> Option<(Vec<EpochEnd>, usize)> {
    let question = wire::encode(&ClientFrame::EpochEnds { from: from.0 });
    let frame = Bytes::from([&frame_header(question.len())[..], &question].concat());
    streams.send.write_chunk(frame).await.ok()?;
    let mut payload = next_frame(streams).await?;
    // A replica announces its seals unasked.
    while seal_wire::is_in(&payload) {
        payload = next_frame(streams).await?;
    }
    let NodeFrame::EpochEnds(ends) = wire::decode(&payload, FRAME_BYTES_MAX).ok()? else {
        return None;
    };
    Some((ends, payload.len()))
}

async fn next_frame(streams: &mut Streams) -> Option<Vec<u8>> {
    let mut header = [0; FRAME_HEADER];
    streams.receive.read_exact(&mut header).await.ok()?;
    let size = Some(u32::from_le_bytes(header) as usize).filter(|it| *it <= FRAME_BYTES_MAX)?;
    let mut payload = vec![0; size];
    streams.receive.read_exact(&mut payload).await.ok()?;
    Some(payload)
}
