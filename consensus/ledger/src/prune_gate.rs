//! Lets an archive hold back pruning until it has read the blocks back.

use conclave_protocol::types::Sequence;
use parking_lot::Mutex;

/// What a replica's pruning and its archive tell each other. Each message is taken once, so that no old grant is used.
#[derive(Debug, Default)]
pub struct PruneGate {
    wanted: Mutex<Option<Sequence>>,
    granted: Mutex<Option<Sequence>>,
}

impl PruneGate {
    /// The floor to which the replica would move now, if it has asked since the last call.
    #[must_use]
    pub fn wanted(&self) -> Option<Sequence> {
        self.wanted.lock().take()
    }

    /// Says that the blocks below this height were just read back. It must not exceed the wanted floor.
    pub fn grant(&self, floor: Sequence) {
        *self.granted.lock() = Some(floor);
    }

    /// Takes the grant, and returns it if it is not above `wanted`. Otherwise asks for that floor. Only the pruning calls this.
    #[must_use]
    pub fn allow(&self, wanted: Option<Sequence>) -> Option<Sequence> {
        let granted = self.granted.lock().take().filter(|it| Some(*it) <= wanted);
        *self.wanted.lock() = wanted.filter(|_| granted.is_none());
        granted
    }
}
