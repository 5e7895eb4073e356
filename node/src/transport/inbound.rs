//! Reads the frames of one stream, and delivers them on credit.
//!
//! A frame may take as long as its link needs. A slow frame causes its connection to be closed only if it holds credit that
//! another client's frame is waiting for.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use conclave_crypto::quic::framing::{
    CloseCode, FRAME_HEADER, FrameAssembler, Hello, HelloFault, frame_header,
};
use quinn::{ReadError, ReadExactError, RecvStream, SendStream, WriteError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

use super::Delivery;
use super::counters::Traffic;

/// Pieces of a stream that are taken at once. A piece is what one packet carried.
const PIECES: usize = 64;

/// Credit that a frame takes beside its payload, for the handle to it. It also bounds the number of frames. Bytes.
const FRAME_OVERHEAD: usize = 64;

/// Frames above this size need credit before all of their bytes are there.
const PREPAID_MIN: usize = 64 << 10;

/// A frame gets one more second per this many bytes of it.
const RATE_MIN: usize = 512 << 10;

/// A hello of any version fits into this.
const HELLO_MAX: usize = 256;

/// The right to hold the frames of one [`Delivery`].
///
/// The transport reads on when the credit that is held leaves room for more. Keep the credit as long as the frames are
/// in memory, and drop it then. If the frames of one delivery go to different threads, share it in an `Arc`.
#[derive(Debug)]
pub struct Credit {
    _own: OwnedSemaphorePermit,
    _shared: Option<OwnedSemaphorePermit>,
}

#[cfg(test)]
impl Credit {
    /// For a frame that no transport delivered.
    pub(crate) fn for_a_test() -> Self {
        let permits = Arc::new(Semaphore::new(1));
        Self { _own: permits.try_acquire_owned().expect("the semaphore is new"), _shared: None }
    }
}

/// A number of bytes that may be held at once.
#[derive(Clone, Debug)]
pub(super) struct Pool {
    permits: Arc<Semaphore>,
    capacity: usize,
    /// The streams that wait for bytes.
    waiting: Arc<AtomicUsize>,
}

/// Counts a stream among those that wait for a pool, until it is dropped.
struct PoolWaiter<'a>(&'a AtomicUsize);

impl Drop for PoolWaiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Pool {
    /// A pool of `capacity` bytes, or as many as one largest frame needs.
    pub(super) fn new(capacity: usize, frame_max: usize) -> Self {
        let capacity = capacity.max(frame_max + FRAME_OVERHEAD).min(u32::MAX as usize);
        Self { permits: Arc::new(Semaphore::new(capacity)), capacity, waiting: Arc::default() }
    }

    /// Takes `bytes`, all of the pool at most, and waits until they are free.
    async fn acquire(&self, bytes: usize) -> OwnedSemaphorePermit {
        let bytes = u32::try_from(bytes.min(self.capacity)).unwrap_or(u32::MAX);
        if let Ok(permit) = Arc::clone(&self.permits).try_acquire_many_owned(bytes) {
            return permit;
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = PoolWaiter(&self.waiting);
        let permits = Arc::clone(&self.permits).acquire_many_owned(bytes).await;
        permits.expect("a pool is never closed")
    }

    fn is_awaited(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }
}

/// The pools from which a stream takes its credit.
///
/// Pools are acquired in the order own, partial, shared; so no cycle of waiting tasks is possible. An incomplete frame
/// takes nothing of `shared`: otherwise a client could stop all others by announcing long frames.
#[derive(Clone, Debug)]
pub(super) struct Pools {
    /// Credit of this peer and class, or of this client's key.
    pub(super) own: Pool,
    /// Credit for the incomplete long frames of all clients.
    pub(super) partial: Option<Pool>,
    /// Credit for the complete frames of all clients.
    pub(super) shared: Option<Pool>,
}

/// Credit for a long frame that is not complete.
#[derive(Debug)]
struct Prepaid {
    own: OwnedSemaphorePermit,
    _partial: Option<OwnedSemaphorePermit>,
    bytes: usize,
    /// When the credit was granted. The wait for it is not the sender's fault.
    since: Instant,
}

impl Pools {
    /// The most credit that one delivery of several frames may take. It is a part of the pools, so that the next
    /// delivery can follow while this one is dealt with.
    fn delivery_max(&self) -> usize {
        self.shared.iter().fold(self.own.capacity, |least, pool| least.min(pool.capacity)) / 4
    }

    async fn acquire(&self, bytes: usize) -> Credit {
        let own = self.own.acquire(bytes).await;
        Credit { _own: own, _shared: acquire_of(self.shared.as_ref(), bytes).await }
    }

    async fn prepay(&self, bytes: usize) -> Prepaid {
        let own = self.own.acquire(bytes).await;
        let partial = acquire_of(self.partial.as_ref(), bytes).await;
        Prepaid { own, _partial: partial, bytes, since: Instant::now() }
    }

    /// Exchanges the credit of a long frame, once it is complete, for that of a delivery.
    async fn exchange(&self, prepaid: Prepaid) -> Credit {
        let shared = acquire_of(self.shared.as_ref(), prepaid.bytes).await;
        Credit { _own: prepaid.own, _shared: shared }
    }
}

async fn acquire_of(pool: Option<&Pool>, bytes: usize) -> Option<OwnedSemaphorePermit> {
    match pool {
        Some(pool) => Some(pool.acquire(bytes).await),
        None => None,
    }
}

/// Why a stream or a connection is over.
#[derive(Debug)]
pub(super) enum StreamEnd {
    /// The connection is closed or lost.
    Closed,
    /// The other side has finished the stream.
    Finished,
    /// The other side broke the rules; the connection is to be closed with this code and reason.
    Fault(CloseCode, String),
}

impl From<ReadError> for StreamEnd {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::ConnectionLost(_) => Self::Closed,
            ReadError::Reset(_)
            | ReadError::ClosedStream
            | ReadError::IllegalOrderedRead
            | ReadError::ZeroRttRejected => {
                Self::Fault(CloseCode::Malformed, "a stream was reset".to_owned())
            }
        }
    }
}

impl From<WriteError> for StreamEnd {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::ConnectionLost(_) => Self::Closed,
            WriteError::Stopped(_) | WriteError::ClosedStream | WriteError::ZeroRttRejected => {
                Self::Fault(CloseCode::Malformed, "a stream was stopped".to_owned())
            }
        }
    }
}

impl From<ReadExactError> for StreamEnd {
    fn from(error: ReadExactError) -> Self {
        match error {
            ReadExactError::FinishedEarly(_) => Self::Finished,
            ReadExactError::ReadError(error) => error.into(),
        }
    }
}

impl From<HelloFault> for StreamEnd {
    fn from(fault: HelloFault) -> Self {
        Self::Fault(fault.close_code(), fault.to_string())
    }
}

/// Reads the hello and requires it to be the expected one. The caller sets the deadline.
pub(super) async fn read_hello(stream: &mut RecvStream, expected: &Hello) -> Result<(), StreamEnd> {
    Ok(expected.require(&read_first_frame(stream).await?)?)
}

/// Reads a stream's first frame, which has to be as short as a hello.
pub(super) async fn read_first_frame(stream: &mut RecvStream) -> Result<Vec<u8>, StreamEnd> {
    let mut header = [0; FRAME_HEADER];
    stream.read_exact(&mut header).await?;
    let length = u32::from_le_bytes(header) as usize;
    if length > HELLO_MAX {
        return Err(HelloFault::Malformed.into());
    }
    let mut payload = vec![0; length];
    stream.read_exact(&mut payload).await?;
    Ok(payload)
}

/// Writes the hello, which is a stream's first frame, behind the bytes `tag`.
pub(super) async fn write_hello(
    stream: &mut SendStream,
    tag: &[u8],
    hello: &Hello,
) -> Result<(), StreamEnd> {
    let first = [tag, &frame_header(Hello::SIZE), &hello.encode()].concat();
    Ok(stream.write_all(&first).await?)
}

/// Reads frames from one stream.
///
/// Invariant: holds at most one incomplete frame; above [`PREPAID_MIN`] it is paid for by credit.
pub(super) struct FrameReader {
    stream: RecvStream,
    assembler: FrameAssembler,
    pools: Pools,
    traffic: Arc<Traffic>,
    frame_time: Duration,
    pieces: Vec<Bytes>,
    /// Credit for the incomplete frame.
    prepaid: Option<Prepaid>,
    /// Complete frames that are not paid for yet.
    unpaid: Vec<Bytes>,
    /// Gets the bytes that were read since the stream last paused between two frames.
    pub(super) arriving: Option<Arc<AtomicU64>>,
}

impl FrameReader {
    pub(super) fn new(
        stream: RecvStream,
        frame_max: usize,
        frame_time: Duration,
        pools: Pools,
        traffic: &Arc<Traffic>,
    ) -> Self {
        Self {
            stream,
            assembler: FrameAssembler::new(frame_max),
            pools,
            traffic: Arc::clone(traffic),
            frame_time,
            pieces: vec![Bytes::new(); PIECES],
            prepaid: None,
            unpaid: Vec::new(),
            arriving: None,
        }
    }

    /// The next frames, as soon as there is one and credit for it.
    pub(super) async fn next(&mut self) -> Result<Delivery, StreamEnd> {
        loop {
            if !self.unpaid.is_empty() {
                return Ok(self.deliver().await);
            }
            self.prepay().await;
            self.read().await?;
        }
    }

    /// Hands over complete frames, as many as [`Pools::delivery_max`] allows. A prepaid frame goes alone: if a stream
    /// waited for more credit while it holds some, all streams could end up waiting for each other.
    async fn deliver(&mut self) -> Delivery {
        let (frames, credit) = match self.prepaid.take() {
            Some(prepaid) => {
                let credit = self.pools.exchange(prepaid).await;
                (self.unpaid.drain(..1).collect(), credit)
            }
            None => {
                let (count, cost) = self.affordable();
                let credit = self.pools.acquire(cost).await;
                let rest = self.unpaid.split_off(count);
                (std::mem::replace(&mut self.unpaid, rest), credit)
            }
        };
        Delivery { frames, credit }
    }

    /// How many of the complete frames go together, and what they cost.
    fn affordable(&self) -> (usize, usize) {
        let most = self.pools.delivery_max();
        let mut cost = 0;
        for (count, frame) in self.unpaid.iter().enumerate() {
            let more = frame.len() + FRAME_OVERHEAD;
            if count > 0 && cost + more > most {
                return (count, cost);
            }
            cost += more;
        }
        (self.unpaid.len(), cost)
    }

    /// Pays for a long frame once its length is known.
    async fn prepay(&mut self) {
        let length = self.assembler.partial_length().unwrap_or(0);
        if self.prepaid.is_none() && length > PREPAID_MIN {
            self.prepaid = Some(self.pools.prepay(length + FRAME_OVERHEAD).await);
        }
    }

    /// Reads the bytes that have come, or waits for some.
    async fn read(&mut self) -> Result<(), StreamEnd> {
        let read = self.stream.read_chunks(&mut self.pieces);
        let read = match self.prepaid.as_ref().zip(self.pools.partial.as_ref()) {
            None => read.await,
            Some((prepaid, pool)) => tokio::select! {
                // A sender must not keep its credit by sending a byte now and then.
                biased;
                end = holds_up_others(prepaid, pool, self.frame_time) => return Err(end),
                read = read => read,
            },
        };
        let Some(count) = read? else {
            return Err(StreamEnd::Finished);
        };
        let pieces = &mut self.pieces[..count];
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        let pushed = self.assembler.push(pieces, &mut self.unpaid);
        // Frees the packets' memory at once.
        pieces.fill(Bytes::new());
        if let Some(arriving) = &self.arriving {
            let sum = arriving.load(Ordering::Relaxed) + bytes as u64;
            arriving.store(if self.assembler.is_partial() { sum } else { 0 }, Ordering::Relaxed);
        }
        self.traffic.bytes_received.add(bytes as u64);
        self.traffic.heard();
        self.traffic.frames_received.add(self.unpaid.len() as u64);
        pushed.map_err(|fault| StreamEnd::Fault(fault.into(), fault.to_string()))
    }
}

/// Waits until an incomplete frame is overdue, and another stream waits for credit of the pool from which it took its own.
async fn holds_up_others(prepaid: &Prepaid, pool: &Pool, frame_time: Duration) -> StreamEnd {
    let due = prepaid.since + frame_time + Duration::from_secs((prepaid.bytes / RATE_MIN) as u64);
    while Instant::now() < due || !pool.is_awaited() {
        sleep_until(due.max(Instant::now() + frame_time / 10)).await;
    }
    let took = prepaid.since.elapsed();
    StreamEnd::Fault(
        CloseCode::TooSlow,
        format!("a frame was not complete after {took:?}, and others wait"),
    )
}
