//! Linearizability of per-key histories (Herlihy and Wing, "Linearizability", TOPLAS 1990), decided by the search of
//! Wing and Gong ("Testing and verifying concurrent objects", JPDC 1993) with Lowe's cache of states already tried
//! ("Testing for linearizability", 2017).
//!
//! Linearizability is local: a history is linearizable exactly if that of each object is. An unanswered operation may
//! have taken effect at any time after its call, or never. One whose result is lost ([`ClientResult::Forgotten`]) took effect
//! between its call and its return.

use crate::history::{ClientAction, ClientResult, Operation};
use std::collections::{BTreeMap, HashSet};

/// States looked at for one key before the search gives up, undecided; histories here are far smaller.
const STATES_MAX: usize = 1_000_000;

/// Whether all these operations could have taken effect one after another, each between its call and its return.
///
/// # Errors
/// The first key whose operations could not, and those operations.
pub fn check(operations: &[Operation]) -> Result<(), String> {
    decide(operations).map(drop)
}

/// The result of [`check`] for a history in which it found nothing wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckedHistory {
    /// Keys looked at.
    pub keys: usize,
    /// Keys on which the search gave up.
    pub undecided: Vec<Vec<u8>>,
}

/// Checks as [`check`] does, and returns the keys that it could not decide.
///
/// # Errors
/// As [`check`].
pub fn decide(operations: &[Operation]) -> Result<CheckedHistory, String> {
    let mut keys: BTreeMap<&[u8], Vec<&Operation>> = BTreeMap::new();
    for operation in operations {
        let refused = matches!(operation.returned, Some((_, ClientResult::Refused)));
        // A refused operation changed nothing, and an unanswered read tells nothing.
        let silent = operation.returned.is_none() && operation.action == ClientAction::Get;
        if !refused && !silent {
            keys.entry(&operation.key).or_default().push(operation);
        }
    }
    let mut decided = CheckedHistory { keys: keys.len(), undecided: Vec::new() };
    for (key, mut operations) in keys {
        operations.sort_by_key(|operation| operation.called);
        forget_what_nobody_saw(&mut operations);
        match (Search { operations: &operations, tried: HashSet::new() }).run() {
            Some(true) => {}
            None => decided.undecided.push(key.to_vec()),
            Some(false) => {
                let lines: Vec<String> = operations.iter().map(ToString::to_string).collect();
                let key = String::from_utf8_lossy(key);
                return Err(format!(
                    "no order of the operations on {key} explains:\n{}",
                    lines.join("\n")
                ));
            }
        }
    }
    Ok(decided)
}

/// The operations that took effect, one bit each, and the key's value after them.
type State<'a> = (Vec<u64>, Option<&'a [u8]>);

struct Search<'a> {
    operations: &'a [&'a Operation],
    tried: HashSet<State<'a>>,
}

/// Drops unanswered writes whose value no other operation saw or expected. Each of them doubles the search, and
/// dropping it changes no verdict: if there is an order with such a write, there is one without it. Up to the next
/// write no answered operation depends on its value, and unanswered ones can be left out as well. Two kinds of
/// operations depend on more than the value that they name, and where one occurs nothing is dropped: an answered
/// delete, which says whether the key was there, and a swap whose result is lost.
fn forget_what_nobody_saw(operations: &mut Vec<&Operation>) {
    let mut seen: HashSet<Option<&[u8]>> = HashSet::new();
    for operation in &*operations {
        let found = operation.returned.as_ref().map(|(_, found)| found);
        match (&operation.action, found) {
            (ClientAction::Delete, Some(ClientResult::Delete(_)))
            | (ClientAction::Swap { .. }, Some(ClientResult::Forgotten)) => return,
            (ClientAction::Swap { expected, .. }, _) => {
                seen.insert(expected.as_deref());
            }
            (ClientAction::Put(_) | ClientAction::Get | ClientAction::Delete, _) => {}
        }
        if let Some(ClientResult::Get(value) | ClientResult::Kept(value)) = found {
            seen.insert(value.as_deref());
        }
    }
    operations.retain(|operation| {
        let outcome = match &operation.action {
            ClientAction::Put(new) | ClientAction::Swap { new, .. } => Some(new.as_slice()),
            ClientAction::Delete => None,
            ClientAction::Get => return true,
        };
        operation.returned.is_some() || seen.contains(&outcome)
    });
}

fn has(done: &[u64], index: usize) -> bool {
    done[index / 64] >> (index % 64) & 1 == 1
}

impl<'a> Search<'a> {
    /// Whether some order explains the operations; `None` if the search gave up.
    fn run(&mut self) -> Option<bool> {
        let mut open: Vec<State<'a>> = vec![(vec![0; self.operations.len() / 64 + 1], None)];
        while let Some(state) = open.pop() {
            if !self.tried.insert(state.clone()) {
                continue;
            }
            if self.tried.len() > STATES_MAX {
                return None;
            }
            let (done, value) = state;
            // The operation that takes effect next was called before the earliest return of those that are left.
            let mut earliest_return = u64::MAX;
            for (index, operation) in self.operations.iter().enumerate() {
                if !has(&done, index)
                    && let Some((at, _)) = &operation.returned
                {
                    earliest_return = earliest_return.min(*at);
                }
            }
            if earliest_return == u64::MAX {
                return Some(true);
            }
            let mut next = Vec::new();
            for (index, operation) in self.operations.iter().enumerate() {
                if operation.called > earliest_return {
                    break;
                }
                if has(&done, index) {
                    continue;
                }
                if let Some(after) = apply(operation, value) {
                    let mut done = done.clone();
                    done[index / 64] |= 1 << (index % 64);
                    if only_looks(operation) {
                        // An operation that changes nothing may take effect at once: if there is an order, there is one
                        // in which it comes next.
                        next = vec![(0, (done, after))];
                        break;
                    }
                    let returned = operation.returned.as_ref().map_or(u64::MAX, |(at, _)| *at);
                    next.push((returned, (done, after)));
                }
            }
            // The operation that returned first is tried first, since it most often took effect first.
            next.sort_by_key(|(returned, _)| std::cmp::Reverse(*returned));
            open.extend(next.into_iter().map(|(_, state)| state));
        }
        Some(false)
    }
}

/// Whether this operation leaves the value as it is wherever its answer fits.
fn only_looks(operation: &Operation) -> bool {
    match (&operation.action, operation.returned.as_ref().map(|(_, found)| found)) {
        (ClientAction::Get, Some(_))
        | (ClientAction::Delete, Some(ClientResult::Delete(false)))
        | (ClientAction::Swap { .. }, Some(ClientResult::Kept(_))) => true,
        (
            ClientAction::Get
            | ClientAction::Put(_)
            | ClientAction::Delete
            | ClientAction::Swap { .. },
            _,
        ) => false,
    }
}

/// Returns the key's value after this operation, or `None` if the operation's answer does not fit `value`.
fn apply<'a>(operation: &'a Operation, value: Option<&'a [u8]>) -> Option<Option<&'a [u8]>> {
    let found = operation.returned.as_ref().map(|(_, found)| found);
    let open = found.is_none() || found == Some(&ClientResult::Forgotten);
    match &operation.action {
        ClientAction::Put(new) => (open || found == Some(&ClientResult::Put)).then_some(Some(new)),
        ClientAction::Get => {
            let fits = matches!(found, Some(ClientResult::Get(seen)) if seen.as_deref() == value);
            (open || fits).then_some(value)
        }
        ClientAction::Delete => {
            let fits = found == Some(&ClientResult::Delete(value.is_some()));
            (open || fits).then_some(None)
        }
        ClientAction::Swap { expected, new } => {
            let holds = expected.as_deref() == value;
            let fits = match found {
                Some(ClientResult::Swapped) => holds,
                Some(ClientResult::Kept(seen)) => !holds && seen.as_deref() == value,
                None
                | Some(
                    ClientResult::Forgotten
                    | ClientResult::Put
                    | ClientResult::Get(_)
                    | ClientResult::Delete(_)
                    | ClientResult::Refused,
                ) => open,
            };
            fits.then_some(if holds { Some(new) } else { value })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(
        action: ClientAction,
        called: u64,
        returned: Option<(u64, ClientResult)>,
    ) -> Operation {
        Operation { client: 0, key: b"k".to_vec(), action, called, returned }
    }

    fn put(value: &str, called: u64, returned: u64) -> Operation {
        operation(ClientAction::Put(value.into()), called, Some((returned, ClientResult::Put)))
    }

    fn get(value: Option<&str>, called: u64, returned: u64) -> Operation {
        let found = ClientResult::Get(value.map(Into::into));
        operation(ClientAction::Get, called, Some((returned, found)))
    }

    fn lost(value: &str, called: u64) -> Operation {
        operation(ClientAction::Put(value.into()), called, None)
    }

    fn swap(
        expected: &str,
        new: &str,
        called: u64,
        returned: u64,
        found: ClientResult,
    ) -> Operation {
        let action = ClientAction::Swap { expected: Some(expected.into()), new: new.into() };
        operation(action, called, Some((returned, found)))
    }

    #[test]
    fn good_histories_are_accepted() {
        let good: [Vec<Operation>; 7] = [
            vec![],
            vec![put("a", 0, 1), get(Some("a"), 2, 3)],
            // Concurrent: either order.
            vec![put("a", 0, 5), put("b", 1, 4), get(Some("a"), 6, 7)],
            vec![put("a", 0, 5), put("b", 1, 4), get(Some("b"), 6, 7)],
            // A write without an answer may take effect late, or never.
            vec![put("a", 0, 1), lost("b", 2), get(Some("a"), 3, 4), get(Some("b"), 5, 6)],
            vec![put("a", 0, 1), lost("b", 2), get(Some("a"), 9, 10)],
            vec![
                put("a", 0, 1),
                swap("a", "b", 2, 6, ClientResult::Swapped),
                swap("a", "c", 3, 5, ClientResult::Kept(Some(b"b".to_vec()))),
                get(Some("b"), 7, 8),
            ],
        ];
        for history in good {
            assert_eq!(check(&history), Ok(()), "{history:?}");
        }
    }

    #[test]
    fn bad_histories_are_refused() {
        let bad: [Vec<Operation>; 8] = [
            // A lost acknowledged write.
            vec![put("a", 0, 1), get(None, 2, 3)],
            // A stale read.
            vec![put("a", 0, 1), put("b", 2, 3), get(Some("a"), 4, 5)],
            // The second of two reads sees an older value.
            vec![put("a", 0, 1), lost("b", 2), get(Some("b"), 3, 4), get(Some("a"), 5, 6)],
            // A value that nobody wrote.
            vec![get(Some("z"), 0, 1)],
            // A value is read before its write was called.
            vec![get(Some("a"), 0, 1), put("a", 2, 3)],
            // Both of two swaps from the same value succeed.
            vec![
                put("a", 0, 1),
                swap("a", "b", 2, 6, ClientResult::Swapped),
                swap("a", "c", 3, 5, ClientResult::Swapped),
            ],
            // A delete finds a key that was never written.
            vec![operation(ClientAction::Delete, 0, Some((1, ClientResult::Delete(true))))],
            // A write whose result is lost took effect all the same.
            vec![
                operation(ClientAction::Put(b"a".to_vec()), 0, Some((1, ClientResult::Forgotten))),
                get(None, 2, 3),
            ],
        ];
        for history in bad {
            assert!(check(&history).is_err(), "{history:?}");
        }
    }

    #[test]
    fn unanswered_writes_that_no_read_saw_cost_no_search() {
        // Sixty writes without an answer leave 2^60 ways to have taken effect, and the last read fits none of them.
        let mut history = vec![put("a", 0, 1)];
        history.extend((0..60).map(|writer| lost(&format!("lost {writer}"), 2)));
        history.extend([get(Some("a"), 3, 4), get(Some("never"), 5, 6)]);
        assert!(check(&history).is_err());
        history.pop();
        assert_eq!(check(&history), Ok(()));
        // An unanswered write that a read saw still counts, and so does one that only a delete shows.
        history.push(get(Some("lost 7"), 5, 6));
        assert_eq!(check(&history), Ok(()));
        let deleted = operation(ClientAction::Delete, 3, Some((4, ClientResult::Delete(true))));
        assert_eq!(check(&[lost("a", 0), deleted.clone()]), Ok(()));
        assert!(check(&[deleted]).is_err());
    }

    /// Tries every order of all answered operations and any of the unanswered ones.
    fn some_order_explains(left: &[&Operation], value: Option<&[u8]>) -> bool {
        let earliest_return =
            left.iter().filter_map(|it| it.returned.as_ref().map(|(at, _)| *at)).min();
        let Some(earliest_return) = earliest_return else { return true };
        (0..left.len()).any(|first| {
            let mut rest = left.to_vec();
            let first = rest.remove(first);
            first.called <= earliest_return
                && apply(first, value).is_some_and(|after| some_order_explains(&rest, after))
        })
    }

    #[test]
    fn the_pruned_search_agrees_with_a_search_of_every_order() {
        let mut state = 1_u64;
        let mut draw = |below: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % below
        };
        let (mut good, mut bad) = (0, 0);
        for _ in 0..20_000 {
            let history: Vec<Operation> = (0..3 + draw(4))
                .map(|_| {
                    let value = |n: u64| (n > 0).then(|| vec![b'a' + u8::try_from(n).unwrap()]);
                    let action = match draw(4) {
                        0 => ClientAction::Get,
                        1 => ClientAction::Delete,
                        2 => ClientAction::Swap {
                            expected: value(draw(3)),
                            new: value(1 + draw(2)).unwrap(),
                        },
                        _ => ClientAction::Put(value(1 + draw(2)).unwrap()),
                    };
                    let found = match (&action, draw(3)) {
                        (_, 0) => None,
                        (ClientAction::Get, _) => Some(ClientResult::Get(value(draw(3)))),
                        (ClientAction::Delete, _) => Some(ClientResult::Delete(draw(2) == 0)),
                        (ClientAction::Swap { .. }, 1) => Some(ClientResult::Swapped),
                        (ClientAction::Swap { .. }, _) => Some(ClientResult::Kept(value(draw(3)))),
                        (ClientAction::Put(_), _) => Some(ClientResult::Put),
                    };
                    let found = found
                        .map(|found| if draw(8) == 0 { ClientResult::Forgotten } else { found });
                    let called = draw(8);
                    operation(action, called, found.map(|found| (called + 1 + draw(4), found)))
                })
                .collect();
            let all: Vec<&Operation> = history.iter().collect();
            let whole = some_order_explains(&all, None);
            assert_eq!(check(&history).is_ok(), whole, "{history:?}");
            if whole { good += 1 } else { bad += 1 }
        }
        assert!(good > 1000 && bad > 1000, "{good} good, {bad} bad");
    }

    #[test]
    fn keys_are_checked_separately_and_refused_operations_are_ignored() {
        let mut other = get(None, 2, 3);
        other.key = b"other".to_vec();
        let refused =
            operation(ClientAction::Put(b"r".to_vec()), 0, Some((1, ClientResult::Refused)));
        assert_eq!(check(&[put("a", 0, 1), other, refused, get(Some("a"), 4, 5)]), Ok(()));
    }

    #[test]
    fn a_long_history_of_many_writers_is_decided() {
        let mut history = Vec::new();
        for round in 0..40 {
            let at = round * 10;
            for writer in 0..4 {
                history.push(put(&format!("{round}-{writer}"), at + writer, at + 8));
            }
            history.push(get(Some(&format!("{round}-{}", round % 4)), at + 9, at + 9));
        }
        assert_eq!(check(&history), Ok(()));
        history.push(get(Some("0-0"), 1000, 1001));
        assert!(check(&history).is_err());
    }
}
