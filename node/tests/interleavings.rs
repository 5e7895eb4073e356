//! Threads add work and do it in place of a sleeping owner, under many interleavings: no work is lost, done twice or
//! left undone. The file under test is the product's own, compiled with the locks of a scheduler that tries the orders.

#![allow(clippy::unwrap_used)]

mod sync {
    pub(crate) use shuttle::sync::{Condvar, Mutex, MutexGuard};
    pub(crate) use std::sync::PoisonError;
}

#[allow(dead_code, reason = "the product uses more of it")]
#[path = "../src/waking.rs"]
mod waking;

use shuttle::thread;
use std::sync::Arc;
use std::time::Duration;
use sync::{Condvar, Mutex};
use waking::{Waking, WorkQueue};

const PRODUCERS: u8 = 2;
const EACH: u8 = 2;

#[derive(Default)]
struct Queue(Vec<u8>);

impl WorkQueue for Queue {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Stands for the replica, the executor and the journal: an owner's state, which other threads may use while the owner
/// sleeps.
struct Cell {
    queue: Waking<Queue>,
    done: Mutex<Vec<u8>>,
    all_done: Condvar,
}

impl Cell {
    /// Does the work that waits, if no other thread does.
    fn help(&self) {
        if let Ok(mut done) = self.done.try_lock() {
            self.work(&mut done);
        }
    }

    fn work(&self, done: &mut Vec<u8>) {
        let taken = std::mem::take(&mut self.queue.lock().0);
        done.extend(taken);
        if done.len() == usize::from(PRODUCERS * EACH) {
            self.all_done.notify_one();
        }
    }
}

fn run(wakes_for_more: bool) {
    let cell = Arc::new(Cell {
        queue: Waking::new(Queue::default()),
        done: Mutex::new(Vec::new()),
        all_done: Condvar::new(),
    });
    let owner = thread::spawn({
        let cell = Arc::clone(&cell);
        move || {
            // The scheduler's locks know no time: this loop goes on only when it is woken, and ends when the queue is
            // closed.
            while cell.queue.wait(Duration::from_secs(3600)).is_some() {
                cell.work(&mut cell.done.lock().unwrap());
            }
        }
    });
    let producers: Vec<_> = (0..PRODUCERS)
        .map(|producer| {
            let cell = Arc::clone(&cell);
            thread::spawn(move || {
                for number in 0..EACH {
                    let add = |queue: &mut Queue, item| {
                        queue.0.push(item);
                        Ok(())
                    };
                    if cell.queue.add_silently(producer * EACH + number, add).unwrap() {
                        cell.help();
                        if wakes_for_more {
                            cell.queue.wake_for_more();
                        }
                    }
                }
            })
        })
        .collect();
    producers.into_iter().for_each(|producer| producer.join().unwrap());
    let mut done = cell.done.lock().unwrap();
    while done.len() < usize::from(PRODUCERS * EACH) {
        done = cell.all_done.wait(done).unwrap();
    }
    done.sort_unstable();
    assert_eq!(*done, (0..PRODUCERS * EACH).collect::<Vec<_>>());
    drop(done);
    cell.queue.close();
    owner.join().unwrap();
}

#[test]
fn all_work_is_done_exactly_once_in_any_order_of_threads() {
    shuttle::check_random(|| run(true), 20_000);
}

#[test]
#[should_panic(expected = "deadlock")]
fn the_scheduler_finds_an_order_in_which_a_missing_wake_up_leaves_work_undone() {
    shuttle::check_random(|| run(false), 20_000);
}
