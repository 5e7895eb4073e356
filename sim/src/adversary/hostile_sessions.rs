//! Hostile clients that misuse sessions and the order in which replicas get a request.
//!
//! These three attacks, too, need only a client's connection. Four rules stop them:
//!
//! - An OpenSession names how many sessions its client has opened so far, so that a replay fails.
//! - A client has a bounded number of open sessions, and replicas refuse closed ids for ever.
//! - Request numbers lie in a window above the acknowledged one.
//! - A backup forwards each request, so that the primary's delay counts from when it could know of the request.

use super::hostile::{ClientContext, Hostile};
use super::{Attack, Make};
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::message::{RequestBody, SignedRequest};
use conclave_protocol::types::{ReplicaId, RequestNumber, SessionId};

/// Requests kept to be sent again.
const KEPT_MAX: usize = 64;

pub(super) fn attacks() -> Vec<Attack> {
    vec![
        Attack {
            name: "session-replayer",
            tries: "opens sessions without end, closes others', and replays closed ones",
            make: Make::Client(|_| {
                Box::new(SessionReplayer { opened: 0, number: 0, kept: Vec::new() })
            }),
        },
        Attack {
            name: "backups-first",
            tries: "sends to backups first and to the primary late, to make it look slow",
            make: Make::Client(|_| {
                Box::new(BackupsFirst { opened: false, number: 0, primary: None, late: Vec::new() })
            }),
        },
        Attack {
            name: "bursting-client",
            tries: "sends many good requests at one time and then waits",
            make: Make::Client(|_| Box::new(Bursting { opened: false, number: 0, next_ms: 0 })),
        },
    ]
}

fn to_all(context: &mut ClientContext<'_>, request: &SignedRequest, resent: bool) {
    for to in context.replicas() {
        context.send(to, &ClientFrame::Submit { request: request.clone(), resent });
    }
}

fn open(context: &mut ClientContext<'_>, opened: u64, close: Option<u64>) -> SignedRequest {
    let close = close.map(SessionId);
    let body = RequestBody::OpenSession { opened, close, nonce: [opened as u8; 16] };
    context.request(context.key.public(), body)
}

struct SessionReplayer {
    opened: u64,
    number: u64,
    kept: Vec<SignedRequest>,
}

impl Hostile for SessionReplayer {
    fn tick(&mut self, context: &mut ClientContext<'_>) {
        let close = context.random.chance(300).then(|| context.random.below(self.opened + 2));
        let request = open(context, self.opened, close);
        to_all(context, &request, false);
        self.kept.push(request);
        // The session may be the newest one or closed long ago, and the number may lie far outside of the window.
        self.number += 1;
        let session = context.random.between(1, self.opened + 1);
        let numbers = [self.number, 1, self.number + 1024, u64::MAX];
        let number = *context.random.pick(&numbers);
        let body = context.put(session, number, "sessions", b"x");
        let request = context.request(context.key.public(), body);
        to_all(context, &request, context.now_ms.is_multiple_of(2));
        self.kept.push(request);
        let old = context.random.pick(&self.kept).clone();
        to_all(context, &old, context.now_ms.is_multiple_of(2));
        while self.kept.len() > KEPT_MAX {
            let place = context.random.index(self.kept.len());
            self.kept.swap_remove(place);
        }
    }

    fn answered(&mut self, context: &mut ClientContext<'_>, _: ReplicaId, frame: &NodeFrame) {
        if matches!(frame, NodeFrame::Replies(_)) && context.random.chance(200) {
            self.opened += 1;
        }
    }
}

struct BackupsFirst {
    opened: bool,
    number: u64,
    primary: Option<ReplicaId>,
    /// Requests for the primary, each with the time at which it is sent.
    late: Vec<(u64, SignedRequest)>,
}

impl Hostile for BackupsFirst {
    fn tick(&mut self, context: &mut ClientContext<'_>) {
        let request = if self.opened {
            self.number += 1;
            let body = context.put(1, self.number, "late", b"x");
            context.request(context.key.public(), body)
        } else {
            open(context, 0, None)
        };
        let now = context.now_ms;
        for to in context.replicas() {
            if self.opened && self.primary == Some(to) {
                continue;
            }
            context.send(to, &ClientFrame::Submit { request: request.clone(), resent: false });
        }
        let timeout = context.genesis.limits.view_change_timeout_ms;
        if self.late.len() < KEPT_MAX {
            self.late.push((now + timeout * 9 / 10, request));
        }
        let due: Vec<_> = self.late.iter().filter(|(at, _)| *at <= now).cloned().collect();
        self.late.retain(|(at, _)| *at > now);
        for (_, request) in due {
            if let Some(primary) = self.primary {
                context.send(primary, &ClientFrame::Submit { request, resent: false });
            }
        }
        let replicas = context.replicas();
        let to = *context.random.pick(&replicas);
        context.send(to, &ClientFrame::Status { token: self.number });
    }

    fn answered(&mut self, _: &mut ClientContext<'_>, _: ReplicaId, frame: &NodeFrame) {
        match frame {
            NodeFrame::Replies(_) => self.opened = true,
            NodeFrame::Status { status, .. } => self.primary = status.engine.primary,
            NodeFrame::Busy { .. } | NodeFrame::EpochEnds(_) => {}
        }
    }
}

struct Bursting {
    opened: bool,
    number: u64,
    next_ms: u64,
}

impl Hostile for Bursting {
    fn tick(&mut self, context: &mut ClientContext<'_>) {
        if !self.opened {
            let request = open(context, 0, None);
            return to_all(context, &request, false);
        }
        if context.now_ms < self.next_ms {
            return;
        }
        self.next_ms = context.now_ms + context.random.between(100, 500);
        for _ in 0..context.random.between(8, 20) {
            self.number += 1;
            let body = RequestBody::Submit {
                session: SessionId(1),
                number: RequestNumber(self.number),
                acknowledged: RequestNumber(self.number.saturating_sub(64)),
                operations: conclave_protocol::kv::Transaction::put("burst", b"x").encode(),
            };
            let request = context.request(context.key.public(), body);
            to_all(context, &request, false);
        }
    }

    fn answered(&mut self, _: &mut ClientContext<'_>, _: ReplicaId, frame: &NodeFrame) {
        self.opened |= matches!(frame, NodeFrame::Replies(_));
    }
}
