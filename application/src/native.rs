//! The applications that a program contains.

use crate::host::{Code, is_valid_name};
use std::panic::catch_unwind;

/// Lists the applications of a program, as in `applications![BankV1, BankV2, Custody]`.
///
/// Keep every version that was ever deployed in the list: an audit of the ledger needs it. The macro does not compile with
/// `panic = "abort"`, since one call could then stop all replicas.
#[macro_export]
macro_rules! applications {
    ($($application:ty),* $(,)?) => {{
        #[cfg(panic = "abort")]
        ::core::compile_error!("applications need `panic = \"unwind\"`, or one call could stop all replicas");
        // The addition is compiled with the settings of the crate that uses this macro.
        $crate::Applications::new(
            ::std::vec![$($crate::host::Code::of::<$application>()),*],
            |number| number + 1,
        )
    }};
}

/// The table of applications that [`applications!`] makes. The default is empty.
#[derive(Clone, Debug, Default)]
pub struct Applications {
    codes: Vec<Code>,
    increment: Option<fn(u8) -> u8>,
}

impl Applications {
    #[doc(hidden)]
    #[must_use]
    pub fn new(codes: Vec<Code>, increment: fn(u8) -> u8) -> Self {
        Self { codes, increment: Some(increment) }
    }

    /// All versions of all applications.
    #[must_use]
    pub fn codes(&self) -> &[Code] {
        &self.codes
    }

    /// One version of an application.
    #[must_use]
    pub fn find(&self, name: &str, version: u32) -> Option<&Code> {
        self.codes.iter().find(|code| code.name == name && code.version == version)
    }

    /// Checks that a replica may run this table. The check provokes and catches a panic, which the panic hook sees.
    ///
    /// # Errors
    /// A sentence that names the mistake.
    pub fn check(&self) -> Result<(), String> {
        for (index, Code { name, version, .. }) in self.codes.iter().enumerate() {
            if !is_valid_name(name) {
                return Err(format!(
                    "{name:?} is not a valid name of an application: use at most 64 of a-z, 0-9, - and _"
                ));
            }
            if self.codes[..index].iter().any(|it| it.name == *name && it.version == *version) {
                return Err(format!("version {version} of the application {name} is listed twice"));
            }
        }
        // A build that wraps would mint money where one that checks refuses the call, and the two would diverge.
        if self.increment.is_some_and(|increment| catch_unwind(|| increment(u8::MAX)).is_ok()) {
            return Err("this program was built without checks for integer overflow: add `overflow-checks = true` \
                        to [profile.release] in its Cargo.toml"
                .to_owned());
        }
        Ok(())
    }
}
