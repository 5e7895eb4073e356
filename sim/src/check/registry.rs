//! After each block that governs, the registry in memory equals one that is loaded from its rows. Otherwise a replica would execute
//! differently after a restart or a state transfer.

use super::{Check, Fact, Roles};

/// The name of the property.
pub(crate) const NAME: &str = "the registry equals its rows";

#[derive(Default)]
pub(super) struct StoredRegistry;

impl Check for StoredRegistry {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, _: &Roles) -> Result<(), String> {
        match fact {
            Fact::Governed { loaded: Err(error), .. } => Err(error.to_string()),
            Fact::Governed { registry, loaded: Ok(loaded) } if !registry.has_state_of(loaded) => {
                let [one, other] = [registry, loaded].map(|it| format!("{it:#?}"));
                let lines = one.lines().map(str::trim).zip(other.lines().map(str::trim));
                let (memory, rows): (String, String) =
                    lines.skip_while(|(one, other)| one == other).take(4).unzip();
                Err(format!("memory has `{memory}` where the rows have `{rows}`"))
            }
            _ => Ok(()),
        }
    }
}
