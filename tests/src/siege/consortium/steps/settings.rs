//! Votes on applications and limits, from `docs/use/business-process.md` and `docs/operate/members.md`.

use crate::siege::consortium::loads::invoices::BOTH_BANKS;
use crate::siege::consortium::world::World;
use crate::wait;
use rand::RngExt as _;

const SECOND_VERSION: &[u8] = include_bytes!("../../../../../examples/modules/invoices-2.wasm");

/// Strikes Insurer from the banks that may bid, or lists it again.
pub(super) fn configure(world: &mut World, proposer: usize) {
    let is_listed = || {
        world
            .organization(proposer)
            .command("get invoices/banks")
            .succeeds()
            .stdout
            .contains("Insurer")
    };
    let was_listed = is_listed();
    let setup = if was_listed { r#"{"banks":["Customs"]}"# } else { BOTH_BANKS };
    world.pass(proposer, &format!("configure invoices '{setup}'"));
    assert_ne!(is_listed(), was_listed, "the configuration had no effect");
}

/// Deploys the second version of the invoices, and migrates the rows while they change.
pub(super) fn upgrade(world: &mut World, proposer: usize) {
    world.deploy(proposer, &format!("upgrade invoices 2 --setup '{BOTH_BANKS}'"), SECOND_VERSION);
    let organization = world.organization(proposer);
    wait::until("the migration to end", || {
        let reply = organization.command(r#"call invoices '{"migrate":8}'"#).succeeds().stdout;
        if reply.trim() == "true" { Ok(()) } else { Err(reply) }
    });
    organization.command(r#"query invoices '{"due":{}}'"#).succeeds();
    world.is_upgraded = true;
}

pub(super) fn change_limit(world: &mut World, proposer: usize) {
    let bytes = world.random.random_range(500_000..1_000_000).to_string();
    world.pass(proposer, &format!("limit value_bytes_max={bytes}"));
    let limits = world.organization(proposer).owner("limits").stdout;
    assert!(limits.contains(&bytes), "{bytes} is not among the limits:\n{limits}");
}
