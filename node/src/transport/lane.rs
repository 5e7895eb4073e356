//! The queue of frames to one receiver, and the writer that empties it into a stream.
//!
//! Senders never wait: a frame that does not fit is dropped and counted. The newest frame is dropped and not the
//! oldest, because the receiver waits for those before it, and the sender repeats what still matters.
//!
//! There is no timer: a frame that comes alone leaves alone at once. Frames that queue up while the writer works leave
//! together, up to [`COALESCED`] bytes in one write, so that under load the price of a packet is shared by all that fit
//! into it.

use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use conclave_crypto::quic::framing::{FRAME_HEADER, frame_header};
use conclave_protocol::in_flight::{Transmission, Unacknowledged};
use quinn::{SendStream, WriteError};
use tokio::sync::Notify;

use super::counters::Traffic;

/// Bytes that are handed to QUIC in one write. One frame may be longer.
const COALESCED: usize = 256 << 10;

/// Longer payloads are not copied but handed over as they are, shared by all receivers.
const COPIED_MAX: usize = 8 << 10;

/// Caps of a lane.
#[derive(Clone, Copy, Debug)]
pub(super) struct LaneCaps {
    pub(super) frame_max: usize,
    pub(super) frames_max: usize,
    pub(super) bytes_max: usize,
}

/// The bytes that several lanes may still queue together.
#[derive(Clone, Debug)]
pub(super) struct Budget(Arc<AtomicUsize>);

impl Budget {
    pub(super) fn new(bytes: usize) -> Self {
        Self(Arc::new(AtomicUsize::new(bytes)))
    }

    fn take(&self, bytes: usize) -> bool {
        self.0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes))
            .is_ok()
    }

    fn give_back(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// A frame, and the transmission that ends when the receiver has acknowledged it.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) bytes: Bytes,
    pub(super) transmission: Option<Transmission>,
}

impl Frame {
    fn len(&self) -> usize {
        self.bytes.len()
    }
}

impl From<Bytes> for Frame {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, transmission: None }
    }
}

/// The result of handing a frame to a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pushed {
    /// Queued, and the writer knows or will look.
    Queued,
    /// Queued in a lane that was idle and is now listed: [`LaneWaker::wake`] must be called.
    Listed,
    /// Dropped: the lane is full.
    Full,
    /// Dropped: longer than the receiver accepts.
    TooLong,
}

/// A bounded queue of frames to one receiver over one connection.
///
/// Invariant: `queue.bytes` is the sum of the queued payloads, at most `bytes_max`; an idle lane (not `scheduled`) is
/// empty.
#[derive(Debug)]
pub(super) struct Lane {
    caps: LaneCaps,
    budget: Budget,
    queue: Mutex<Queue>,
    ready: Notify,
    room: Notify,
    lane_waker: Arc<LaneWaker>,
    traffic: Arc<Traffic>,
}

#[derive(Debug, Default)]
struct Queue {
    frames: VecDeque<Frame>,
    bytes: usize,
    /// The writer is at work or about to be: it looks again before it sleeps.
    scheduled: bool,
    /// Whether [`Lane::room`] ends as soon as there is room.
    room_awaited: bool,
}

impl Lane {
    pub(super) fn new(
        caps: LaneCaps,
        lane_waker: &Arc<LaneWaker>,
        traffic: &Arc<Traffic>,
    ) -> Arc<Self> {
        Self::sharing(Budget::new(caps.bytes_max), caps, lane_waker, traffic)
    }

    /// A lane that is also full while this budget is used up, whatever [`Self::has_room`] says.
    pub(super) fn sharing(
        budget: Budget,
        caps: LaneCaps,
        lane_waker: &Arc<LaneWaker>,
        traffic: &Arc<Traffic>,
    ) -> Arc<Self> {
        Arc::new(Self {
            caps,
            budget,
            queue: Mutex::default(),
            ready: Notify::new(),
            room: Notify::new(),
            lane_waker: Arc::clone(lane_waker),
            traffic: Arc::clone(traffic),
        })
    }

    /// Queues a frame from any thread, without waiting.
    pub(super) fn push(self: &Arc<Self>, frame: impl Into<Frame>) -> Pushed {
        let frame = frame.into();
        if frame.len() > self.caps.frame_max || frame.bytes.is_empty() {
            self.traffic.too_long.add(1);
            return Pushed::TooLong;
        }
        let mut queue = self.lock();
        if queue.frames.len() >= self.caps.frames_max
            || queue.bytes + frame.len() > self.caps.bytes_max
            || !self.budget.take(frame.len())
        {
            drop(queue);
            self.traffic.full.add(1);
            return Pushed::Full;
        }
        queue.bytes += frame.len();
        queue.frames.push_back(frame);
        if std::mem::replace(&mut queue.scheduled, true) {
            return Pushed::Queued;
        }
        drop(queue);
        self.lane_waker.list(Arc::clone(self));
        Pushed::Listed
    }

    fn wake_writer(&self) {
        self.ready.notify_one();
    }

    /// Whether less than a quarter of the lane's bytes and at most half of its frames are taken, so that even a longest
    /// frame fits. If not, [`Self::room`] ends as soon as this is so again.
    pub(super) fn has_room(&self) -> bool {
        let mut queue = self.lock();
        queue.room_awaited = !self.is_mostly_free(&queue);
        !queue.room_awaited
    }

    /// Waits until there is room again after [`Self::has_room`] said that there was none.
    pub(super) async fn room(&self) {
        self.room.notified().await;
    }

    fn is_mostly_free(&self, queue: &Queue) -> bool {
        queue.bytes < self.caps.bytes_max / 4 && queue.frames.len() <= self.caps.frames_max / 2
    }

    /// Bytes that wait.
    #[cfg(test)]
    pub(super) fn queued_bytes(&self) -> usize {
        self.lock().bytes
    }

    /// Moves the next frames to `taken`, [`COALESCED`] bytes at most but at least one frame; waits for one.
    async fn take(&self, taken: &mut VecDeque<Frame>) {
        debug_assert!(taken.is_empty(), "the last write is done");
        loop {
            {
                let mut queue = self.lock();
                if !queue.frames.is_empty() {
                    let before = queue.bytes;
                    queue.take(taken);
                    self.budget.give_back(before - queue.bytes);
                    if queue.room_awaited && self.is_mostly_free(&queue) {
                        queue.room_awaited = false;
                        self.room.notify_one();
                    }
                    return;
                }
                queue.scheduled = false;
            }
            self.ready.notified().await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        self.budget.give_back(self.queue.get_mut().bytes);
    }
}

impl Queue {
    fn take(&mut self, taken: &mut VecDeque<Frame>) {
        if self.bytes <= COALESCED {
            std::mem::swap(&mut self.frames, taken);
            self.bytes = 0;
            return;
        }
        let mut bytes = 0;
        while let Some(frame) = self.frames.front() {
            if bytes > 0 && bytes + frame.len() > COALESCED {
                break;
            }
            bytes += frame.len();
            taken.extend(self.frames.pop_front());
        }
        self.bytes -= bytes;
    }
}

/// Writes a lane's frames to its stream until the stream or the connection is closed.
pub(super) async fn write_lane(
    lane: Arc<Lane>,
    mut stream: SendStream,
    before_write: impl Fn(),
) -> WriteError {
    let mut frames = VecDeque::new();
    let mut pieces = Vec::new();
    loop {
        lane.take(&mut frames).await;
        before_write();
        let count = frames.len();
        let bytes = coalesce(&mut frames, &mut pieces);
        if let Err(error) = stream.write_all_chunks(&mut pieces).await {
            return error;
        }
        pieces.clear();
        lane.traffic.frames_sent.add(count as u64);
        lane.traffic.bytes_sent.add(bytes as u64);
    }
}

/// Turns frames into what goes on the stream: headers and small payloads in one buffer, long payloads by reference.
/// Returns the bytes in all.
fn coalesce(frames: &mut VecDeque<Frame>, pieces: &mut Vec<Bytes>) -> usize {
    let copied = |frame: &Frame| {
        if frame.len() <= COPIED_MAX { frame.len() } else { 0 }
    };
    let size: usize = frames.iter().map(|frame| FRAME_HEADER + copied(frame)).sum();
    let mut buffer = BytesMut::with_capacity(size);
    // The transmissions of the frames in the buffer.
    let mut buffered = Vec::new();
    let mut bytes = 0;
    for Frame { bytes: frame, transmission } in frames.drain(..) {
        bytes += FRAME_HEADER + frame.len();
        buffer.extend_from_slice(&frame_header(frame.len()));
        if frame.len() <= COPIED_MAX {
            buffer.extend_from_slice(&frame);
            buffered.extend(transmission);
        } else {
            pieces.push(piece(buffer.split().freeze(), std::mem::take(&mut buffered)));
            pieces.push(piece(frame, Vec::from_iter(transmission)));
        }
    }
    if !buffer.is_empty() {
        pieces.push(piece(buffer.freeze(), buffered));
    }
    bytes
}

/// A piece of the stream that keeps these transmissions until QUIC frees it.
fn piece(bytes: Bytes, transmissions: Vec<Transmission>) -> Bytes {
    if transmissions.is_empty() {
        bytes
    } else {
        Bytes::from_owner(Unacknowledged::new(bytes, transmissions))
    }
}

/// Wakes the runtime for lanes that got frames from other threads.
///
/// Waking a runtime from outside is a system call. Here it is paid once for all lanes that were filled since the
/// runtime last looked, and not at all while it has yet to look.
///
/// Invariant: each lane is listed at most once, because only an idle lane is listed.
#[derive(Debug, Default)]
pub(super) struct LaneWaker {
    woken: AtomicBool,
    waiting: Mutex<Vec<Arc<Lane>>>,
    notify: Notify,
}

impl LaneWaker {
    /// Lists a lane whose writer is to be woken. [`Self::wake`] has to follow.
    pub(super) fn list(&self, lane: Arc<Lane>) {
        self.waiting.lock().push(lane);
    }

    /// Wakes the runtime, unless it has been woken and has not looked yet.
    pub(super) fn wake(&self) {
        if !self.woken.swap(true, Ordering::AcqRel) {
            self.notify.notify_one();
        }
    }

    /// Wakes the writers of listed lanes, for ever.
    pub(super) async fn answer(&self) {
        let mut lanes = Vec::new();
        loop {
            self.notify.notified().await;
            // Cleared before the list is read: a thread that lists a lane afterwards wakes it again.
            self.woken.store(false, Ordering::Release);
            std::mem::swap(&mut lanes, &mut *self.waiting.lock());
            for lane in lanes.drain(..) {
                lane.wake_writer();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(frames_max: usize, bytes_max: usize) -> (Arc<Lane>, Arc<Traffic>) {
        let traffic = Arc::new(Traffic::default());
        let caps = LaneCaps { frame_max: 1 << 20, frames_max, bytes_max };
        (Lane::new(caps, &Arc::default(), &traffic), traffic)
    }

    fn frame(length: usize) -> Bytes {
        Bytes::from(vec![7; length])
    }

    #[test]
    fn a_full_lane_drops_the_newest_and_counts_it() {
        let (by_count, traffic) = lane(2, 1000);
        assert_eq!(by_count.push(frame(10)), Pushed::Listed);
        assert_eq!(by_count.push(frame(10)), Pushed::Queued);
        assert_eq!(by_count.push(frame(10)), Pushed::Full);
        assert_eq!(traffic.full.get(), 1);
        let (by_bytes, traffic) = lane(100, 1000);
        assert_eq!(by_bytes.push(frame(900)), Pushed::Listed);
        assert_eq!(by_bytes.push(frame(101)), Pushed::Full);
        assert_eq!(by_bytes.push(frame(100)), Pushed::Queued);
        assert_eq!(by_bytes.queued_bytes(), 1000);
        assert_eq!(by_bytes.push(frame((1 << 20) + 1)), Pushed::TooLong);
        assert_eq!((traffic.full.get(), traffic.too_long.get()), (1, 1));
    }

    #[tokio::test]
    async fn lanes_share_a_budget_and_return_what_is_written_or_dropped() {
        let (budget, caps) = (Budget::new(15), lane(9, 1000).0.caps);
        let [first, second] =
            [(); 2].map(|()| Lane::sharing(budget.clone(), caps, &Arc::default(), &Arc::default()));
        // A lane that is listed would outlive this test's handle.
        second.lock().scheduled = true;
        assert_eq!((first.push(frame(10)), second.push(frame(10))), (Pushed::Listed, Pushed::Full));
        first.take(&mut VecDeque::new()).await;
        assert_eq!((second.push(frame(10)), first.push(frame(10))), (Pushed::Queued, Pushed::Full));
        drop(second);
        assert_eq!(first.push(frame(15)), Pushed::Queued);
    }

    #[test]
    fn one_write_takes_what_fits_and_at_least_one_frame() {
        let mut queue = Queue::default();
        for length in [COALESCED + 1, COALESCED / 2, COALESCED / 2, 1] {
            queue.bytes += length;
            queue.frames.push_back(frame(length).into());
        }
        let mut counts = Vec::new();
        while !queue.frames.is_empty() {
            let mut taken = VecDeque::new();
            queue.take(&mut taken);
            counts.push(taken.len());
        }
        assert_eq!(counts, [1, 2, 1]);
        assert_eq!(queue.bytes, 0);
    }

    #[test]
    fn small_frames_are_copied_together_and_long_ones_are_shared() {
        let long = frame(COPIED_MAX + 1);
        let mut frames =
            VecDeque::from([frame(1), frame(2), long.clone(), frame(3)].map(Frame::from));
        let mut pieces = Vec::new();
        let bytes = coalesce(&mut frames, &mut pieces);
        assert_eq!(bytes, 4 * FRAME_HEADER + 6 + long.len());
        assert_eq!(pieces.iter().map(Bytes::len).collect::<Vec<_>>(), [15, long.len(), 7]);
        assert_eq!(pieces[1].as_ptr(), long.as_ptr());
        let stream: Vec<u8> = pieces.concat();
        assert_eq!(stream[..9], [1, 0, 0, 0, 7, 2, 0, 0, 0]);
    }
}
