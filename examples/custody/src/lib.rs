//! A chain of custody. Each shipment is one row, so `conclave history` lists who held it and when.

use conclave_application::{Application, Caller, Refused, State};
use serde::{Deserialize, Serialize};

/// Shipments that pass from carrier to carrier, if both agree.
pub struct Custody;

/// The row of a shipment, and the reply to every call and query.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shipment {
    /// The organization that is responsible for it.
    pub holder: String,
    /// The ledger's time at which that organization took it over, milliseconds since 1970.
    pub since_ms: u64,
    /// The organization to which the holder has offered it.
    pub offered_to: Option<String>,
}

/// A step in the life of a shipment.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Call {
    /// The caller's organization becomes the first holder of a new shipment.
    Register { shipment: String },
    /// The holder offers the shipment to another carrier; without one it withdraws its offer.
    Offer { shipment: String, to: Option<String> },
    /// That carrier takes the shipment over.
    Accept { shipment: String },
}

impl Application for Custody {
    const NAME: &str = "custody";
    const VERSION: u32 = 1;
    const SOURCE: &[&str] = &[include_str!("lib.rs")];
    type Setup = ();
    type Call = Call;
    /// The name of a shipment.
    type Query = String;
    type Reply = Shipment;

    fn deploy(_: &mut State<'_>, _: Option<u32>, (): ()) -> Result<(), Refused> {
        Ok(())
    }

    fn call(state: &mut State<'_>, caller: &Caller, call: Call) -> Result<Shipment, Refused> {
        let carrier = &caller.organization;
        let taken_over =
            Shipment { holder: carrier.clone(), since_ms: state.time_ms(), offered_to: None };
        let (name, next) = match call {
            Call::Register { shipment } => {
                if state.get::<Shipment>(&shipment)?.is_some() {
                    return Err(format!("{shipment} is registered already").into());
                }
                (shipment, taken_over)
            }
            Call::Offer { shipment, to } => {
                let present = find(state, &shipment)?;
                if present.holder != *carrier {
                    return Err(format!("{} holds {shipment}", present.holder).into());
                }
                if to.as_ref().is_some_and(|to| to == carrier || !state.is_organization(to)) {
                    return Err("a shipment can be offered only to another organization".into());
                }
                (shipment, Shipment { offered_to: to, ..present })
            }
            Call::Accept { shipment } => {
                if find(state, &shipment)?.offered_to.as_ref() != Some(carrier) {
                    return Err(format!("{shipment} is not on offer to {carrier}").into());
                }
                (shipment, taken_over)
            }
        };
        state.put(&name, &next)?;
        Ok(next)
    }

    fn query(state: &State<'_>, shipment: String) -> Result<Shipment, Refused> {
        find(state, &shipment)
    }

    fn check(state: &State<'_>) -> Result<(), Refused> {
        for (name, Shipment { holder, offered_to, .. }) in state.list::<Shipment>("")? {
            if offered_to == Some(holder) {
                return Err(format!("{name} is on offer to its own holder").into());
            }
        }
        Ok(())
    }
}

fn find(state: &State<'_>, shipment: &str) -> Result<Shipment, Refused> {
    state.get(shipment)?.ok_or_else(|| format!("{shipment} is not registered").into())
}
