//! Any corosync.conf must be either translated or rejected.

const SEED: &str = include_str!("../seeds/corosync.conf");

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    vec![SEED.into()]
}

pub(crate) fn run(bytes: &[u8]) {
    crate::importers::translate_corosync(&String::from_utf8_lossy(bytes));
}

#[test]
fn the_seed_reaches_the_translation() {
    let printed = crate::importers::translate_corosync(SEED).unwrap();
    assert!(printed.contains("node a b"), "{printed}");
}
