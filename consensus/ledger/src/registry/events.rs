//! Closing the prefix of an application's events to writers. Its first module with events does that, or a second reservation.

use super::Registry;
use super::applications::has_keys;
use super::governed::Update;
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_crypto::{mistake, reached};
use conclave_protocol::applications::{Deploy, EventId, Failure};
use conclave_protocol::governance::{Denial, EventPrefixes, Motion, Operation};
use conclave_protocol::registry_keys::EVENT_PREFIXES;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::wire;

const HAS_KEYS: &str = "has keys";

impl Registry {
    /// The reason why this deployment's module cannot have events, if there is one. The ledger records these words.
    pub(crate) fn refusal_of_events(
        &self,
        view: &dyn TableReader,
        Deploy { application, prefix, .. }: &Deploy,
    ) -> Result<Option<Failure>, StorageError> {
        let prefix = EventPrefixes::beside(prefix);
        let refusal =
            |it| Failure::Refused(format!("its events need the prefix {prefix}, which {it}"));
        Ok(self.obstacle_to_events(view, application, &prefix)?.map(refusal))
    }

    /// Denies a vote for a second reservation while the prefix of the events is not free. Its proposal stays open.
    pub(super) fn denial_of_reserving_events(
        &self,
        view: &dyn TableReader,
        vote: &Operation,
    ) -> Result<Option<Denial>, StorageError> {
        let Some(Motion::ReservePrefix { application, prefix }) = self.motion_of(vote) else {
            return Ok(None);
        };
        let is_second = self.deployments.0.get(application).is_some_and(|it| it.prefix == *prefix);
        if !is_second || !self.configuration().is_some_and(|it| it.rules().reserves_event_prefixes)
        {
            return Ok(None);
        }
        let obstacle =
            self.obstacle_to_events(view, application, &EventPrefixes::beside(prefix))?;
        Ok(obstacle.map(|it| {
            if it == HAS_KEYS { Denial::PrefixHasKeys } else { Denial::ApplicationPrefix }
        }))
    }

    /// Closes the prefix of this deployment's events, unless it is closed.
    pub(crate) fn close_event_prefix(&mut self, view: &mut dyn StateView, deploy: &Deploy) {
        close(&mut self.event_prefixes, view, &deploy.application, &deploy.prefix);
    }

    fn motion_of<'a>(&'a self, vote: &'a Operation) -> Option<&'a Motion> {
        if let Operation::Propose { motion, .. } = vote {
            return Some(motion);
        }
        let mut open = self.governance()?.proposals.iter();
        open.find(|it| *vote == Operation::Approve(it.id)).map(|it| &it.motion)
    }

    fn obstacle_to_events(
        &self,
        view: &dyn TableReader,
        application: &str,
        prefix: &str,
    ) -> Result<Option<&'static str>, StorageError> {
        let (bytes, longest) = (prefix.as_bytes(), EventId::key(prefix, 0).len());
        Ok(if self.event_prefixes.0.contains_key(application) {
            None
        } else if self.closed_prefixes().overlaps(bytes) {
            Some("overlaps that of another application")
        } else if self.seals.overlapping(bytes).is_some() {
            Some("overlaps a sealed one")
        } else if self.configuration().is_some_and(|it| longest > it.limits.key_bytes_max as usize)
        {
            Some("is too long for key_bytes_max")
        } else {
            (has_keys(view, bytes)? && !mistake!("events-over-foreign-keys")).then_some(HAS_KEYS)
        })
    }
}

impl Update<'_> {
    /// Closes the prefix of a new application, or that of a known one's events.
    pub(super) fn reserve(&mut self, application: String, prefix: String) {
        if !self.deployments.0.contains_key(&application) {
            self.set_application(application, prefix, None);
        } else if !mistake!("second-reservation-closes-nothing") {
            reached!("a second reservation closes the prefix of events");
            close(self.event_prefixes, self.view, &application, &prefix);
        }
    }
}

fn close(closed: &mut EventPrefixes, view: &mut dyn StateView, application: &str, prefix: &str) {
    if closed.0.insert(application.to_owned(), EventPrefixes::beside(prefix)).is_none() {
        view.set(Table::Registry, EVENT_PREFIXES.to_vec(), Some(wire::encode(closed)));
    }
}
