//! The applications that a limited client may call. They are fixed when it is added, like its prefix.

use super::governed::Update;
use super::{CALLABLE, Registry};
use crate::state_machine::StateView;
use conclave_application::host::is_valid_name;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_protocol::applications::{Request, RequestKind};
use conclave_protocol::authorize::{self, Sender};
use conclave_protocol::governance::extended::{CALLABLE_MAX, LimitedClient};
use conclave_protocol::governance::{Denial, Reply};
use conclave_protocol::outcome::Refusal;
use conclave_protocol::registry_keys::row_key;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, Timestamp};
use conclave_protocol::wire;
use std::collections::BTreeSet;

impl Registry {
    /// The applications that a client may call; `None` if it is not limited.
    #[must_use]
    pub fn callable_by(&self, client: &ClientId) -> Option<&BTreeSet<String>> {
        self.callable.get(client)
    }

    /// The refusal of these operations, if they call an application that this client may not.
    pub(crate) fn refusal_of_call(&self, client: &ClientId, operations: &[u8]) -> Option<Refusal> {
        let allowed = self.callable_by(client)?;
        let call = Request::decode(operations).filter(|it| it.kind == RequestKind::Call)?;
        authorize::call(Some(allowed), call.without_key().unwrap_or(call).application).err()
    }

    /// Adds a client that `sender` has sent in the request with this digest.
    pub(crate) fn add_limited_client(
        &mut self,
        view: &mut dyn StateView,
        sender: (ClientId, &Sender),
        (request, client): (Digest, &LimitedClient),
        now: Timestamp,
    ) -> Result<Reply, StorageError> {
        let names = &client.applications;
        if names.len() > CALLABLE_MAX || !names.iter().all(|it| is_valid_name(it)) {
            return Ok(Reply::Denied(Denial::Malformed));
        }
        let names = BTreeSet::from_iter(names.iter().cloned());
        if self.callable_by(&sender.0).is_some_and(|own| !names.is_subset(own))
            && !mistake!("admin-grants-other-applications")
        {
            return Ok(Reply::Denied(Denial::NotAuthorized));
        }
        let reply = self.govern(view, sender, (request, client.unlimited()), now)?;
        if reply == Reply::Done {
            reached!("a limited client is added");
            self.update(view, now, |update| {
                update.set_callable(client.join.value.key, Some(names))
            });
        }
        Ok(reply)
    }
}

impl Update<'_> {
    /// Gives a new client the limit of the admin that has added it.
    pub(super) fn inherit_callable(&mut self, client: ClientId, admin: &ClientId) {
        let inherited = self.callable.get(admin).filter(|_| !mistake!("limit-not-inherited"));
        self.set_callable(client, inherited.cloned());
    }

    pub(super) fn set_callable(&mut self, client: ClientId, names: Option<BTreeSet<String>>) {
        if self.callable.remove(&client) != names && !mistake!("limit-not-stored") {
            let row = names.as_ref().map(wire::encode);
            self.view.set(Table::Registry, row_key(CALLABLE, client.as_bytes()), row);
        }
        self.callable.extend(names.map(|names| (client, names)));
    }
}
