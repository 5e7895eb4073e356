//! Keeps requests out of the queue that no leader may order: those of revoked keys, those above a lowered limit, and
//! bundled ones before the switch.
//!
//! If such a request stayed, its timer would depose one correct leader after another.

use super::RequestQueue;
use conclave_crypto::{mistake, reached};
use conclave_protocol::authorize;
use conclave_protocol::configuration::{Configuration, accepts_form};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::types::ClientId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The keys whose requests are ordered, and the configuration that limits their size.
pub(super) struct Restriction {
    senders: Arc<BTreeSet<ClientId>>,
    configuration: Arc<Configuration>,
}

impl Restriction {
    fn admits(&self, request: &SignedRequest) -> bool {
        let is_known = authorize::is_registered(&self.senders, &request.key().client);
        let fits = self.configuration.fits(request);
        (is_known || mistake!("revoked-requests-wait"))
            && (fits || mistake!("oversized-requests-wait"))
    }
}

impl RequestQueue {
    /// Whether a leader may order this request. The queue has a restriction from the switch on.
    pub(super) fn admits(&self, request: &SignedRequest) -> bool {
        let restriction = self.restriction.as_ref();
        accepts_form(restriction.map(|it| &*it.configuration), request)
            && restriction.is_none_or(|it| it.admits(request))
    }

    /// Drops the requests that are not from one of `senders` or are larger than `configuration` allows, and refuses
    /// such requests from now on.
    pub fn restrict(
        &mut self,
        senders: Arc<BTreeSet<ClientId>>,
        configuration: Arc<Configuration>,
    ) {
        let restriction = Restriction { senders, configuration };
        for client in self.clients() {
            if self.drop_where(client, |it| !restriction.admits(&it.request)) {
                reached!("a request that may no longer be ordered leaves the queue");
            }
        }
        self.restriction = Some(restriction);
    }
}
