//! The keepalived.conf files of two nodes, separated by a zero byte, must be either translated or rejected.

const SEED: &str = include_str!("../seeds/keepalived.conf");

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    vec![SEED.into()]
}

pub(crate) fn run(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let (first, second) = text.split_once('\0').unwrap_or((&text, &text));
    crate::importers::translate_keepalived(first, second);
}

#[test]
fn the_seed_reaches_the_translation() {
    let printed = crate::importers::translate_keepalived(SEED, SEED).unwrap();
    assert!(printed.contains("10.0.0.50"), "{printed}");
}
