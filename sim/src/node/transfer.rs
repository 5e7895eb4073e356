//! State transfer of a simulated process. It drives the real [`TransferHost`] as the node's thread for transfers does.

use super::{ExitReason, Node, Task};
use crate::check::Fact;
use crate::coverage::kinds;
use crate::disk::LedgerDisk;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use crate::keys;
use conclave_consensus::host::{
    LedgerTask, Offence, TransferHost, TransferNote, TransferOutput, TransferTask,
};
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

/// Most steps in a row that a transfer takes without waiting for a peer.
const BUSY_MAX: usize = 64;

/// Makes the state transfer of a process of this replica.
pub(crate) fn transfer_of<E: Simulated>(
    fabric: &Fabric,
    id: u16,
    storage: Arc<LedgerDisk>,
    reader: LedgerHandle<LedgerDisk>,
) -> TransferHost<LedgerDisk> {
    let (genesis, cluster) = (&fabric.genesis, fabric.cluster);
    let members = (genesis.membership.clone(), keys::members(genesis));
    let check = Box::new(move |members: &_, committed: &_| {
        E::PROTOCOL.verify_certificate(&cluster, members, committed)
    });
    let mut host = TransferHost::new(storage, reader, members, cluster, check);
    for peer in (0..fabric.n).filter(|peer| *peer != id && fabric.links.are_connected(id, *peer)) {
        host.add_peer(ReplicaId(peer));
    }
    host
}

impl<E: Simulated> Node<E> {
    /// Handles a frame on the channel of state transfer.
    pub(crate) fn transfer_frame(&mut self, fabric: &mut Fabric, from: u16, bytes: &[u8]) {
        let Ok(message) = TransferMessage::decode(bytes) else {
            return self.charge(fabric, &keys::replica(from).public(), Offence::Broken);
        };
        let now_ms = fabric.now_ms();
        let Some(process) = &mut self.process else { return };
        let done = process.transfer.on_message(ReplicaId(from), message, now_ms);
        self.carry_out_transfer(fabric, done);
        self.poll_transfer(fabric);
    }

    /// Passes a task of the executor on to the transfer.
    pub(crate) fn transfer_task(&mut self, fabric: &mut Fabric, task: TransferTask) {
        let is_sound = !self.is_faulty() && fabric.checks.roles().is_sound(self.id);
        let Some(process) = &mut self.process else { return };
        if let TransferTask::Serve(state) = &task
            && is_sound
        {
            fabric.backups.save(&process.reader, state);
        }
        process.transfer.handle(task, fabric.now_ms());
        self.carry_out_transfer(fabric, Ok(()));
    }

    /// Lets the transfer go on until it has to wait for a peer or for time to pass.
    pub(crate) fn poll_transfer(&mut self, fabric: &mut Fabric) {
        for _ in 0..BUSY_MAX {
            let Some(process) = &mut self.process else { return };
            if process.ended.is_some() {
                return;
            }
            self.archive.iter_mut().for_each(|it| it.tick(fabric.now_ms()));
            let done = process.transfer.tick(fabric.now_ms());
            self.carry_out_transfer(fabric, done);
            if self.process.as_ref().is_none_or(|process| process.transfer.next_tick_ms() > 0) {
                return;
            }
        }
    }

    fn carry_out_transfer(&mut self, fabric: &mut Fabric, before: Result<(), StorageError>) {
        let done = before.and_then(|()| {
            while self.powered(fabric)
                && let Some(process) = &mut self.process
                && let Some(output) = process.transfer.poll()?
            {
                self.transfer_output(fabric, output);
            }
            Ok(())
        });
        if let Err(error) = done {
            self.end(ExitReason::Disk(error.to_string()));
        }
    }

    fn transfer_output(&mut self, fabric: &mut Fabric, output: TransferOutput) {
        match output {
            TransferOutput::Send { to, message, frame } => {
                self.send_transfer(fabric, to, &message, frame);
            }
            TransferOutput::Ledger(task) => {
                if let (LedgerTask::Prune(floor), Some(archive)) = (&task, &self.archive) {
                    self.check_archived(fabric, *floor, archive.granted);
                }
                self.task(fabric, Task::Ledger(task));
            }
            TransferOutput::Note(TransferNote::PartRefused { peer, .. }) => {
                fabric.saw(&Fact::Blamed { replica: self.id, peer: peer.0, for_blocks: false });
            }
            TransferOutput::Note(TransferNote::BlocksRefused { peer, .. }) => {
                fabric.saw(&Fact::Blamed { replica: self.id, peer: peer.0, for_blocks: true });
            }
            TransferOutput::Note(_) => {}
        }
    }

    fn send_transfer(
        &mut self,
        fabric: &mut Fabric,
        to: ReplicaId,
        message: &TransferMessage,
        frame: Vec<u8>,
    ) {
        let (now, from) = (fabric.now, self.id);
        if fabric.trace.is_read() {
            let what = format!("{message:?}");
            let what: String = what.chars().take(90).collect();
            fabric.trace.line(now, format_args!("r{from} -> One({to:?}) {what}"));
        }
        if self.traitor.is_some() {
            return self.send_transfer_as_traitor(fabric, to.0, message);
        }
        kinds::note(|| message);
        fabric.send_peer(self.id, to.0, true, &Arc::new(frame));
    }
}
