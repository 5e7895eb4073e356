//! Tells the crate the name of its Cargo profile, which `conclave bench` reports.

use std::path::PathBuf;

fn main() {
    // Cargo's own `PROFILE` is `release` for every profile that inherits from that one. The true name is that of the
    // directory above `build`, as in target/production/build/conclave-client-1f2e/out.
    let out = PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default());
    let profile = out.iter().rev().skip_while(|name| *name != "build").nth(1);
    let profile = profile.and_then(|name| name.to_str()).unwrap_or("unknown");
    println!("cargo::rustc-env=CONCLAVE_BUILD={profile}");
    println!("cargo::rerun-if-changed=build.rs");
}
