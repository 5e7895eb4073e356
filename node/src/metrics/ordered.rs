//! The bytes that each organization has ordered, which fill the disks of all.

use conclave_ledger::registry;
use conclave_protocol::message::Batch;
use conclave_protocol::types::ClientId;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Organization {
    organization: String,
}

/// A counter for each organization that has sent a request since the process started.
#[derive(Default)]
pub(crate) struct OrderedBytes(Family<Organization, Counter>);

impl OrderedBytes {
    pub(super) fn register(&self, conclave: &mut Registry) {
        let help = "Bytes of the executed requests, refusals included, by the organization of their sender";
        conclave.register("ordered_bytes", help, self.0.clone());
    }

    /// Counts the requests of an executed batch.
    pub(crate) fn count(&self, batch: &Batch, registry: &registry::Registry) {
        let mut totals = BTreeMap::<&str, u64>::new();
        for request in &batch.requests {
            if let Some(organization) = organization_of(request.key().client, registry) {
                *totals.entry(organization).or_default() += request.wire_bytes() as u64;
            }
        }
        for (name, bytes) in totals {
            self.0.get_or_create(&Organization { organization: name.to_owned() }).inc_by(bytes);
        }
    }
}

/// The organization of a client, a voter or an owner.
fn organization_of(key: ClientId, registry: &registry::Registry) -> Option<&str> {
    if let Some(client) = registry.client(&key) {
        return Some(&client.organization);
    }
    let (governance, voters) = (registry.governance()?, &registry.membership().members);
    let of_voter = voters.iter().find(|it| it.key == key).map(|it| &it.organization);
    let of_owner =
        || governance.organizations.keys().find(|name| governance.is_owner_in(voters, key, name));
    of_voter.or_else(of_owner).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_end_its_label() {
        let (ordered, mut registry, mut text) =
            (OrderedBytes::default(), Registry::default(), String::new());
        ordered.register(&mut registry);
        let organization = r#"A"} 1 \"#.to_owned();
        ordered.0.get_or_create(&Organization { organization }).inc_by(7);
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("a string grows");
        assert!(text.contains(r#"ordered_bytes_total{organization="A\"} 1 \\"} 7"#), "{text}");
    }
}
