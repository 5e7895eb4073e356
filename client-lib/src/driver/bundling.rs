//! Sends the requests that have gathered, and counts how many share a signature.

use conclave_consensus::clients::client::client_session::Event;
use conclave_consensus::clients::frames::client_wire::ClientFrame;

use super::Driver;

/// The transactions that a client has signed so far, and the signatures that it made for them.
#[derive(Debug, Clone, Copy, Default)]
#[doc(hidden)]
pub struct Signing {
    /// The transactions.
    pub requests: u64,
    /// The signatures.
    pub signatures: u64,
}

impl Driver {
    pub(super) fn send_gathered(&mut self) {
        let now_ms = self.now_ms();
        let Some(session) = &mut self.session else { return };
        let events = session.send_gathered(now_ms);
        if self.faults.replicas_may_lie() && !events.is_empty() {
            // Nobody waits for these counts, so nobody is woken.
            self.known.send_if_modified(|known| {
                known.signing.count(&events);
                false
            });
        }
        self.on_events(events);
    }
}

impl Signing {
    fn count(&mut self, events: &[Event]) {
        let mut last = None;
        for event in events {
            if let Event::Send { frame: ClientFrame::Submit { request, .. }, .. } = event {
                let signature = Some(request.signature());
                self.requests += 1;
                self.signatures += u64::from(signature != last);
                last = signature;
            }
        }
    }
}
