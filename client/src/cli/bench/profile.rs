//! The build of this program, which belongs to every figure that it measures.

use crate::cli::output::note;

/// The name of the Cargo profile with which this program was built.
pub const BUILD: &str = env!("CONCLAVE_BUILD");

/// The build that is measured and shipped.
const PRODUCTION: &str = "production";

/// Says on stderr if this program is not the production build.
pub fn note_build() {
    if BUILD != PRODUCTION {
        note(&format!(
            "note: this is the {BUILD} build (a Cargo profile), which is slower than the production build; to measure \
             that one, run `make production` and use the programs in target/production"
        ));
    }
}
