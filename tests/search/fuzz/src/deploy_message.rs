//! The messages of `hearth apply` between two daemons: as encrypted frames, and as the JSON inside them.

use hearth_api::{FileOperation, FileResult};
use hearth_config::Sources;
use hearth_sim::crm::FullyInstalledHost;

const SEEDS: [&str; 4] = [
    concat!(
        r#"{"check":{"ha_cf":"node a b\nkeepalive 200ms\ndeadtime 2\nucast eth0 10.0.0.2\nping 10.0.0.254\n","#,
        r#""haresources":"a 10.0.0.50/24/eth0 Filesystem::/dev/sdb1::/srv::ext4 web needs::tcp::80\n","#,
        r#""crm":"primitive db ocf:heartbeat:Dummy op monitor interval=10s\nclone dbs db\n","modes":{"ha.cf":420}}}"#
    ),
    r#"{"rotate_key":[7,{"add":{"number":2,"encrypts":true,"secret":"00ff"}}]}"#,
    r#"{"keys":{"numbers":[1,2],"encrypts":false}}"#,
    "\u{1}call-id!0123456789abcdef0123456789abcdef\0\u{3}call-id!an encrypted request",
];

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    SEEDS.map(Vec::from).into()
}

pub(crate) fn run(bytes: &[u8]) {
    let requests = hearth_runtime::receive_frames(bytes.split(|byte| *byte == 0));
    assert_eq!(requests, 0, "a request was accepted without its key");

    if let Ok(result) = serde_json::from_slice::<FileResult>(bytes) {
        let encoded = serde_json::to_vec(&result).expect("writes to memory");
        assert!(serde_json::from_slice::<FileResult>(&encoded).is_ok_and(|decoded| decoded == result));
    }

    if let Ok(FileOperation::Check(files) | FileOperation::Store(_, files)) = serde_json::from_slice(bytes) {
        let (ha_cf, haresources, crm) = (files.ha_cf, files.haresources, files.crm);
        let (authkeys, authkeys_mode) = (Some("auth 1\n1 sha256 7a1f0c5d9e3b2a48\n".to_owned()), Some(0o600));
        let sources = Sources { ha_cf, haresources, crm, authkeys, authkeys_mode, ..Sources::default() };
        hearth_config::parse(&sources, &FullyInstalledHost);
    }
}

#[test]
fn the_seeds_are_valid_messages() {
    assert!(matches!(serde_json::from_str(SEEDS[0]), Ok(FileOperation::Check(_))));
    assert!(matches!(serde_json::from_str(SEEDS[1]), Ok(FileOperation::RotateKey(..))));
    assert!(matches!(serde_json::from_str(SEEDS[2]), Ok(FileResult::Keys { .. })));
}
