//! An escrow: a buyer's money is held until the buyer releases it, or the seller gives it back.

use conclave_application::{Application, Caller, Refused, State};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The application. Replace its rules with your own. If you rename it, do so in `main.rs` too.
pub struct Escrow;

/// A step of a deal. The reply is the balance of the caller's organization.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Call {
    /// The buyer sets an amount aside for a seller.
    Open { deal: String, seller: String, amount: u64 },
    /// The buyer or the seller lets the other one have it.
    Release { deal: String },
}

#[derive(Serialize, Deserialize)]
struct Deal {
    buyer: String,
    seller: String,
    amount: u64,
}

impl Application for Escrow {
    const NAME: &str = "@NAME@";
    const VERSION: u32 = 1;
    /// The money that each organization gets.
    type Setup = BTreeMap<String, u64>;
    type Call = Call;
    /// The organization whose balance is wanted.
    type Query = String;
    type Reply = u64;

    fn deploy(state: &mut State<'_>, _: Option<u32>, funds: Self::Setup) -> Result<(), Refused> {
        funds.iter().try_for_each(|(organization, amount)| credit(state, organization, *amount))
    }

    fn call(state: &mut State<'_>, caller: &Caller, call: Call) -> Result<u64, Refused> {
        let own = &caller.organization;
        match call {
            Call::Open { deal, seller, amount } => {
                let key = format!("deals/{deal}");
                if state.get::<Deal>(&key)?.is_some() {
                    return Err(format!("{deal} is open already").into());
                }
                require_organization(state, &seller)?;
                let rest =
                    balance(state, own)?.checked_sub(amount).ok_or("the funds do not suffice")?;
                state.put(&format!("balances/{own}"), &rest)?;
                state.put(&key, &Deal { buyer: own.clone(), seller, amount })?;
            }
            Call::Release { deal } => {
                let key = format!("deals/{deal}");
                let Deal { buyer, seller, amount } =
                    state.get(&key)?.ok_or("no such deal is open")?;
                if *own != buyer && *own != seller {
                    return Err(format!("{own} has no part in {deal}").into());
                }
                credit(state, if *own == buyer { &seller } else { &buyer }, amount)?;
                state.delete(key)?;
            }
        }
        balance(state, own)
    }

    fn query(state: &State<'_>, organization: String) -> Result<u64, Refused> {
        balance(state, &organization)
    }
}

fn balance(state: &State<'_>, organization: &str) -> Result<u64, Refused> {
    Ok(state.get(&format!("balances/{organization}"))?.unwrap_or(0))
}

fn credit(state: &mut State<'_>, organization: &str, amount: u64) -> Result<(), Refused> {
    require_organization(state, organization)?;
    let sum = balance(state, organization)? + amount;
    state.put(&format!("balances/{organization}"), &sum)
}

fn require_organization(state: &State<'_>, name: &str) -> Result<(), Refused> {
    if state.is_organization(name) {
        Ok(())
    } else {
        Err(format!("{name} is not an organization").into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_application::Sandbox;

    #[test]
    fn the_buyer_releases_the_money_and_an_outsider_cannot() -> Result<(), Refused> {
        let funds = [("acme".into(), 100)].into();
        let mut escrow = Sandbox::<Escrow>::built(&["acme", "globex", "initech"], funds)?;
        let open = Call::Open { deal: "anvils".into(), seller: "globex".into(), amount: 30 };
        assert_eq!(escrow.call(&Caller::of("acme"), open)?, 70);
        assert!(escrow.fuel() < 1_000_000, "the call used {} fuel", escrow.fuel());

        let release = || Call::Release { deal: "anvils".into() };
        assert!(escrow.call(&Caller::of("initech"), release()).is_err());
        escrow.call(&Caller::of("acme"), release())?;
        assert_eq!(escrow.query("globex".into())?, 30);
        Ok(())
    }
}
