//! The calls that the session has not numbered yet. Under overload, calls queue here, where they can still fail without any effect.

use super::{CallTime, RequestToOrder};
use conclave_protocol::size::Size;
use std::collections::VecDeque;

/// The longest time between two sweeps. Callers that have left, and latencies that have grown, are noticed this soon.
const SWEEP_MS: u64 = 250;

/// A call that waits.
pub(super) struct Call<T> {
    pub(super) caller: T,
    pub(super) order: RequestToOrder,
    pub(super) time: CallTime,
}

/// The queues, in the order in which they are served. A full window holds up only its own queue, until the core has no capacity left.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Queue {
    Renewals,
    Large,
    Small,
}

impl Queue {
    pub(super) const ALL: [Self; 3] = [Self::Renewals, Self::Large, Self::Small];

    fn of(order: &RequestToOrder) -> Self {
        match Size::of_operations(order.operations.len()) {
            Size::Large => Self::Large,
            Size::Small if order.is_renewal => Self::Renewals,
            Size::Small => Self::Small,
        }
    }

    pub(super) fn size(self) -> Size {
        if self == Self::Large { Size::Large } else { Size::Small }
    }
}

pub(super) struct WaitingCalls<T> {
    queues: [VecDeque<Call<T>>; 3],
    sweep_ms: u64,
}

impl<T> Default for WaitingCalls<T> {
    fn default() -> Self {
        Self { queues: Default::default(), sweep_ms: u64::MAX }
    }
}

impl<T> WaitingCalls<T> {
    pub(super) fn len(&self) -> usize {
        self.queues.iter().map(VecDeque::len).sum()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Call<T>> {
        self.queues.iter().flatten()
    }

    pub(super) fn first(&self, queue: Queue) -> Option<&Call<T>> {
        self.queues[queue as usize].front()
    }

    pub(super) fn queue(&mut self, queue: Queue) -> &mut VecDeque<Call<T>> {
        &mut self.queues[queue as usize]
    }

    pub(super) fn push(&mut self, call: Call<T>, now_ms: u64) {
        let sweep_ms = self.sweep_ms().unwrap_or(now_ms + SWEEP_MS);
        self.sweep_ms = sweep_ms.min(call.time.deadline_ms);
        self.queue(Queue::of(&call.order)).push_back(call);
    }

    /// Takes the call that would be served next.
    pub(super) fn pop(&mut self) -> Option<Call<T>> {
        self.queues.iter_mut().find_map(VecDeque::pop_front)
    }

    /// When [`Self::sweep`] is due.
    pub(super) fn sweep_ms(&self) -> Option<u64> {
        (self.len() > 0).then_some(self.sweep_ms)
    }

    /// Takes the calls whose time has come. `give_up_ms` names that time for a call in a queue.
    pub(super) fn sweep(
        &mut self,
        give_up_ms: impl Fn(Queue, &Call<T>) -> u64,
        now_ms: u64,
    ) -> Vec<Call<T>> {
        let mut late = Vec::new();
        self.sweep_ms = now_ms + SWEEP_MS;
        for queue in Queue::ALL {
            for call in std::mem::take(self.queue(queue)) {
                let at_ms = give_up_ms(queue, &call);
                if at_ms <= now_ms {
                    late.push(call);
                } else {
                    self.sweep_ms = self.sweep_ms.min(at_ms);
                    self.queue(queue).push_back(call);
                }
            }
        }
        late
    }
}
