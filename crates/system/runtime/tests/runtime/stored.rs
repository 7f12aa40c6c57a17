//! Every release must open the files of earlier ones. tests/stored has an unchanged sample of each format.

use crate::config::FakeEnvironment;
use hearth_config::Sources;
use hearth_controller::{Controller, Start};
use hearth_recording::{StoredReader, StoredRecord};
use hearth_runtime::storage::Storage;
use hearth_runtime::vault;
use hearth_types::{Incarnation, NodeIdentity, Timestamp};
use std::path::Path;

/// Part of a resource name in haresources. No stored file may contain it in plain text.
const PASSWORD: &str = "--password=hidden";

/// Returns the start of a node of the pair that wrote the samples. `resources` holds its haresources or its resources.crm.
fn start_of(node: &str, resources: Sources) -> Start {
    let environment = FakeEnvironment::parse(&format!(
        "host {node}\ninterface eth0 10.10.0.1/24\nscript db heartbeat\nscript volume heartbeat\nscript backup heartbeat\n"
    ));
    let sources = Sources {
        ha_cf: Some("node h1 h2\nbcast eth0\n".into()),
        authkeys: Some("auth 1\n1 sha256 hidden-from-everybody\n".into()),
        authkeys_mode: Some(0o600),
        ..resources
    };
    let parsed = hearth_config::parse(&sources, &environment);
    Start {
        config: parsed.config.unwrap_or_else(|| panic!("{:?}", parsed.diagnostics)),
        fresh_identity: NodeIdentity(1),
        incarnation: Incarnation(2),
        seed: 3,
        state: None,
        log: Vec::new(),
        boot_note_json: None,
        previous_lease_end: None,
        adopt: false,
        written_ago: None,
        now: Timestamp(1),
        version: "test".into(),
    }
}

/// Harm: after an upgrade, a node has forgotten which resources it ran, or the recording of a failover is unreadable.
fn assert_format_is_readable(format: &str, node: &str) {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored").join(format);
    let directory = tempfile::tempdir().unwrap();
    for name in ["key", "state", "log", "part.rec"] {
        let bytes = std::fs::read(stored.join(name)).unwrap();
        assert!(
            !bytes.windows(PASSWORD.len()).any(|window| window == PASSWORD.as_bytes()),
            "{name} contains the password"
        );
        std::fs::write(directory.path().join(name), bytes).unwrap();
    }

    let recording = vault::read_recording(&directory.path().join("part.rec")).unwrap();
    let items: Vec<StoredRecord> = StoredReader::new(&recording).unwrap().collect::<Result<_, _>>().unwrap();
    let inputs = items.iter().filter(|item| matches!(item, StoredRecord::Input { .. })).count();
    assert!(inputs > 10, "only {inputs} inputs");

    let (_storage, found) = Storage::open(directory.path()).unwrap();
    assert_eq!((found.damage, found.torn), (None, false));
    assert!(found.state.as_ref().is_some_and(|state| state.contains(PASSWORD)));
    let haresources = Some(format!("h1 10.10.0.50/24/eth0 db::{PASSWORD}\n"));
    let start = start_of(node, Sources { haresources, ..Sources::default() });
    Controller::new(Start { state: found.state, log: found.log, ..start }).unwrap();
}

#[test]
fn state_and_recording_of_the_first_encrypted_format_are_opened() {
    assert_format_is_readable("sealed-1", "h1");
}

#[test]
fn state_and_recording_of_the_second_encrypted_format_are_opened() {
    assert_format_is_readable("sealed-2", "h2");
}

/// Harm: after an upgrade a disabled resource starts, or a node in standby takes resources.
#[test]
fn overrides_and_limits_of_protocol_version_6_are_opened() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let directory = tempfile::tempdir().unwrap();
    for name in ["state", "log"] {
        std::fs::copy(tests.join("stored/wire-6").join(name), directory.path().join(name)).unwrap();
    }

    let crm = "primitive volume heartbeat:volume\nprimitive db heartbeat:db\nprimitive backup heartbeat:backup\n\
               group data db backup\norder volume-first Mandatory: volume db\n";
    let start = start_of("h1", Sources { crm: Some(crm.into()), ..Sources::default() });

    let (_storage, found) = Storage::open(directory.path()).unwrap();
    assert_eq!((found.damage, found.torn), (None, false));
    let controller = Controller::new(Start { state: found.state, log: found.log, ..start }).unwrap();

    let state = controller.cluster_state().unwrap();
    assert_eq!(state.wire_version, 6);
    assert!(state.overrides.standby.contains_key(&hearth_types::NodeName::new("h2")));
    assert!(state.overrides.disabled.contains_key("backup") && state.is_excluded_by_limit(&"backup".into()));
}

/// Harm: a later release mistakes the padding of a reused file, or lines that were written together, for damage.
#[test]
fn padded_state_files_are_readable() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/padded");
    let directory = tempfile::tempdir().unwrap();
    for name in ["state", "log"] {
        std::fs::copy(stored.join(name), directory.path().join(name)).unwrap();
    }
    let (_storage, found) = Storage::open(directory.path()).unwrap();
    assert_eq!((found.damage, found.torn, found.log.len()), (None, false, 31));
    assert!(found.state.is_some_and(|state| state.starts_with('{') && state.ends_with('}')));
}

/// Harm: a later release mistakes the reserve in files that are overwritten in place for damage, or loses the newer copy.
#[test]
fn state_files_that_are_overwritten_in_place_are_readable() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/in-place");
    let directory = tempfile::tempdir().unwrap();
    for name in ["state", "spare", "log"] {
        std::fs::copy(stored.join(name), directory.path().join(name)).unwrap();
    }
    let (_storage, found) = Storage::open(directory.path()).unwrap();
    assert_eq!((found.damage, found.torn, found.log.len()), (None, false, 74));
    let state = hearth_controller::apply_journal(&found.state.unwrap(), &found.log).unwrap();
    assert!(state.contains("10.10.0.50"), "{state}");
}
