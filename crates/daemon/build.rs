//! Has the linker put the code that a node runs side by side, as `layout.ld` lists it. Linux maps a program 64 KiB at a time
//! and hearthd locks what is mapped: scattered, a third of the code would keep all of it in memory.

use std::env::var;

fn main() {
    println!("cargo::rerun-if-changed=crates/daemon/layout.ld");
    // GNU ld and lld read such a script; a linker that somebody has chosen may not.
    let is_chosen =
        var("RUSTC_LINKER").is_ok() || var("CARGO_ENCODED_RUSTFLAGS").is_ok_and(|flags| flags.contains("link"));
    if let (Ok(root), false) = (var("CARGO_MANIFEST_DIR"), is_chosen)
        && var("PROFILE").is_ok_and(|profile| profile == "release")
    {
        println!("cargo::rustc-link-arg-bin=hearthd=-T{root}/crates/daemon/layout.ld");
    }
}
