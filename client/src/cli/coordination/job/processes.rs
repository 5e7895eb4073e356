//! Finds the processes of a job in `/proc`, and sends them signals.

use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

/// The pause between two rounds of SIGKILL, and the most rounds. Freeing a large process takes the kernel seconds.
const KILL_INTERVAL: Duration = Duration::from_millis(5);
const KILL_ROUNDS_MAX: usize = 1_000;

/// The processes from which those of a job descend.
#[derive(Clone, Copy)]
pub(super) enum Tree {
    /// This child of ours, and its process group if it leads one.
    Of(Pid),
    /// Our children that started after the one with this start time and id, and the children of that one. Older ones
    /// belong to an earlier job, or to a shell that has replaced itself by this program.
    After(u64, i32),
}

/// A process as `/proc/PID/stat` shows it; see proc_pid_stat(5).
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Process {
    id: i32,
    state: char,
    parent: i32,
    group: i32,
    /// The foreground process group of its terminal, or -1.
    foreground: i32,
    threads: u32,
    started_ticks: u64,
    /// A bit for each signal that it ignores.
    ignored: u64,
}

impl Tree {
    /// All descendants of this process.
    pub(super) const OWN: Self = Self::After(0, 0);

    /// The descendants of a child, even after this process has adopted them.
    pub(super) fn after(child: Pid) -> Self {
        let id = child.as_raw_pid();
        Self::After(Process::read(id).map_or(0, |it| it.started_ticks), id)
    }

    /// The processes that have not ended, each before its children.
    pub(super) fn running(self) -> Vec<Process> {
        if let (Self::Of(child), false) = (self, is_visible()) {
            return unseen(child).into_iter().collect();
        }
        let (own, mut found) = (getpid().as_raw_pid(), Vec::new());
        let mut children: BTreeMap<i32, Vec<Process>> = BTreeMap::new();
        for process in all() {
            if self.has_root(&process, own) {
                found.push(process);
            } else {
                children.entry(process.parent).or_default().push(process);
            }
        }
        let mut next = 0;
        while let Some(parent) = found.get(next) {
            found.extend(children.remove(&parent.id).unwrap_or_default());
            next += 1;
        }
        found.retain(|it| !it.has_ended() && !matches!(self, Self::After(_, id) if id == it.id));
        found
    }

    /// Kills all processes, also those that they start meanwhile. Returns those that do not die.
    pub(super) fn kill(self) -> Vec<Process> {
        for _ in 0..KILL_ROUNDS_MAX {
            let running = self.running();
            // One list misses the child of a process that forks and exits meanwhile.
            if running.is_empty() && self.running().is_empty() {
                return running;
            }
            signal_groups(&running, Signal::KILL);
            std::thread::sleep(KILL_INTERVAL);
        }
        self.running()
    }

    fn has_root(self, process: &Process, own: i32) -> bool {
        match self {
            Self::Of(child) => [process.id, process.group].contains(&child.as_raw_pid()),
            Self::After(ticks, id) => {
                process.parent == own && (process.started_ticks, process.id) >= (ticks, id)
            }
        }
    }
}

impl Process {
    pub(super) fn id(&self) -> i32 {
        self.id
    }

    pub(super) fn signal(&self, signal: Signal) {
        // An error means that it has ended or is another user's, which the next list shows.
        let _ = Pid::from_raw(self.id).map(|id| kill_process(id, signal));
    }

    pub(super) fn ignores(&self, signal: Signal) -> bool {
        self.ignored & (1 << (signal.as_raw() - 1)) != 0
    }

    pub(super) fn is_paused(&self) -> bool {
        self.state == 'T'
    }

    /// Whether the keys of a terminal signal both it and this process.
    pub(super) fn shares_our_foreground(&self) -> bool {
        self.group == self.foreground
            && Self::read(getpid().as_raw_pid()).is_some_and(|own| own.group == self.group)
    }

    /// A process whose first thread has ended is shown as a zombie while its other threads run.
    fn has_ended(&self) -> bool {
        matches!(self.state, 'Z' | 'X') && self.threads <= 1
    }

    fn read(id: i32) -> Option<Self> {
        Self::parse(id, &String::from_utf8_lossy(&fs::read(format!("/proc/{id}/stat")).ok()?))
    }

    fn parse(id: i32, stat: &str) -> Option<Self> {
        // The second field is the name in parentheses, which may contain any character.
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3);
        Some(Self {
            id,
            state: field(3)?.parse().ok()?,
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            foreground: field(8)?.parse().ok()?,
            threads: field(20)?.parse().ok()?,
            started_ticks: field(22)?.parse().ok()?,
            ignored: field(33)?.parse().ok()?,
        })
    }
}

/// Signals each process once. If one of them leads a group, the whole group gets the signal in one call, which also
/// reaches a child that was started after the list was made. Any other group may have members outside of the job.
pub(super) fn signal_groups(processes: &[Process], signal: Signal) {
    let leaders: BTreeSet<i32> =
        processes.iter().filter(|it| it.id == it.group).map(|it| it.id).collect();
    for process in processes {
        if process.id == process.group {
            let _ = Pid::from_raw(process.id).map(|group| kill_process_group(group, signal));
        } else if !leaders.contains(&process.group) {
            process.signal(signal);
        }
    }
}

/// Removes the processes with this name, and their descendants, from a list that has each before its children.
pub(super) fn remove_subtrees(processes: &mut Vec<Process>, name: &str) {
    let mut removed = BTreeSet::new();
    for process in &*processes {
        let own = fs::read_to_string(format!("/proc/{}/comm", process.id)).unwrap_or_default();
        if own.trim_end() == name || removed.contains(&process.parent) {
            removed.insert(process.id);
        }
    }
    processes.retain(|process| !removed.contains(&process.id));
}

/// Their ids, for a message.
pub(super) fn ids(processes: &[Process]) -> String {
    processes.iter().map(|it| it.id.to_string()).collect::<Vec<_>>().join(", ")
}

/// Whether `/proc` is mounted, and numbers processes as our own namespace does.
pub(super) fn is_visible() -> bool {
    fs::read_link("/proc/self").is_ok_and(|own| *own.as_os_str() == *std::process::id().to_string())
}

fn all() -> impl Iterator<Item = Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Process::read(entry.file_name().to_str()?.parse().ok()?))
}

/// Describes a child without `/proc`, if it or its process group still exists.
fn unseen(child: Pid) -> Option<Process> {
    let (id, leads) = (child.as_raw_pid(), rustix::process::test_kill_process_group(child).is_ok());
    let exists = leads || rustix::process::test_kill_process(child).is_ok();
    exists.then(|| Process { id, group: if leads { id } else { 0 }, ..Process::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_process_is_not_taken_for_its_fields() {
        let stat =
            "7 (a) Z 1 (b) S 5 6 4 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 99 0 0 0 0 0 0 0 0 0 0 6 0";
        let process = Process::parse(7, stat).unwrap();
        assert_eq!((process.parent, process.group, process.started_ticks), (5, 6, 99));
        assert!(process.ignores(Signal::INT) && !process.ignores(Signal::TERM));
        assert!(!process.has_ended());
    }
}
