//! The program of `./run fuzz`. It fuzzes the target that `HEARTH_FUZZ` names, after it has written that target's seeds
//! into the directory `HEARTH_FUZZ_CORPUS`. With `HEARTH_FUZZ=list`, it prints the names of the targets.
#![cfg_attr(feature = "libfuzzer", no_main)]

use hearth_fuzz::{FuzzTarget, TARGETS};
use std::sync::LazyLock;

static TARGET: LazyLock<&FuzzTarget> = LazyLock::new(|| {
    let name = std::env::var("HEARTH_FUZZ").unwrap_or_default();
    TARGETS.iter().find(|target| target.name == name).expect("HEARTH_FUZZ names a target")
});

fn initialise() {
    if std::env::var("HEARTH_FUZZ").is_ok_and(|name| name == "list") {
        println!("{}", TARGETS.iter().map(|target| target.name).collect::<Vec<_>>().join(" "));
        std::process::exit(0);
    }

    // Some targets simulate a cluster on their first input, which must not count as coverage.
    (TARGET.run)(&[0; 3]);

    let Some(corpus) = std::env::var_os("HEARTH_FUZZ_CORPUS") else { return };
    for (index, seed) in (TARGET.seeds)().iter().enumerate() {
        std::fs::write(std::path::Path::new(&corpus).join(format!("seed-{index}")), seed).expect("a writable corpus");
    }
}

libfuzzer_sys::fuzz_target!(init: initialise(), |bytes: &[u8]| (TARGET.run)(bytes));

#[cfg(not(feature = "libfuzzer"))]
fn main() {
    eprintln!("This program was built without libFuzzer. Use ./run fuzz.");
    std::process::exit(2);
}
