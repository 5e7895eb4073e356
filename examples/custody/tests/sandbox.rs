//! The chain of custody without a cluster.
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use conclave_application::{Caller, Sandbox};
use custody::{Call, Custody};

fn register() -> Call {
    Call::Register { shipment: "crate-7".into() }
}

fn offer(to: Option<&str>) -> Call {
    Call::Offer { shipment: "crate-7".into(), to: to.map(String::from) }
}

fn accept() -> Call {
    Call::Accept { shipment: "crate-7".into() }
}

fn custody() -> Sandbox<Custody> {
    Sandbox::deploy(&["ship", "rail", "road"], ()).unwrap()
}

#[test]
fn a_shipment_changes_hands_only_if_both_carriers_agree() {
    let mut custody = custody();
    for (carrier, call, holder) in [
        ("ship", accept(), Err("crate-7 is not registered")),
        ("ship", register(), Ok("ship")),
        ("rail", register(), Err("crate-7 is registered already")),
        ("rail", accept(), Err("crate-7 is not on offer to rail")),
        ("rail", offer(Some("road")), Err("ship holds crate-7")),
        ("ship", offer(Some("air")), Err("a shipment can be offered only to another organization")),
        ("ship", offer(Some("road")), Ok("ship")),
        ("ship", offer(None), Ok("ship")),
        ("road", accept(), Err("crate-7 is not on offer to road")),
        ("ship", offer(Some("rail")), Ok("ship")),
        ("rail", accept(), Ok("rail")),
        ("ship", offer(Some("road")), Err("rail holds crate-7")),
    ] {
        let reply = custody.call(&Caller::of(carrier), call).map(|shipment| shipment.holder);
        assert_eq!(reply, holder.map(String::from).map_err(Into::into));
    }
}

#[test]
fn responsibility_passes_when_the_offer_is_accepted() {
    let mut custody = custody();
    let registered = custody.call(&Caller::of("ship"), register()).unwrap();
    custody.advance_time(1_000);
    custody.call(&Caller::of("ship"), offer(Some("rail"))).unwrap();
    custody.advance_time(1_000);
    custody.call(&Caller::of("rail"), accept()).unwrap();
    assert_eq!(custody.query("crate-7".into()).unwrap().since_ms, registered.since_ms + 2_000);
}
