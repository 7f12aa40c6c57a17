//! Every release must open the files of earlier ones. tests/cargo/stored has an unchanged sample of each format.

use hearth_controller::{Controller, Start};
use hearth_recording::{Begin, Item, Reader};
use hearth_runtime::storage::Storage;
use hearth_runtime::vault;
use std::path::Path;

/// Part of a name in haresources, which stands in no file as it is.
const PASSWORD: &str = "--password=hidden";

/// Harm: after an upgrade a node has forgotten what it ran, or nobody can read what led to a failover.
fn opens(form: &str) {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cargo/stored").join(form);
    let folder = tempfile::tempdir().unwrap();
    for name in ["key", "state", "log", "part.rec"] {
        let bytes = std::fs::read(stored.join(name)).unwrap();
        assert!(!bytes.windows(PASSWORD.len()).any(|window| window == PASSWORD.as_bytes()), "{name} tells it");
        std::fs::write(folder.path().join(name), bytes).unwrap();
    }
    let recording = vault::recording(&folder.path().join("part.rec")).unwrap();
    let items: Vec<Item> = Reader::new(&recording).unwrap().collect::<Result<_, _>>().unwrap();
    let inputs = items.iter().filter(|item| matches!(item, Item::Input { .. })).count();
    assert!(inputs > 10, "only {inputs} inputs");
    let Some(Item::Head(head)) = items.into_iter().next() else { panic!("it has no head") };
    let Begin::Start(start) = head.begin else { panic!("it begins in the middle") };
    let (_storage, found) = Storage::open(folder.path()).unwrap();
    assert_eq!((found.damage, found.torn), (None, false));
    assert!(found.state.as_ref().is_some_and(|state| state.contains(PASSWORD)));
    Controller::new(Start { state: found.state, log: found.log, ..*start }).unwrap();
}

#[test]
fn state_and_recording_of_the_first_sealed_form_are_opened() {
    opens("sealed-1");
}

#[test]
fn state_and_recording_of_the_second_sealed_form_are_opened() {
    opens("sealed-2");
}

/// Harm: after an upgrade a disabled resource starts, or a node in standby takes resources.
#[test]
fn overrides_and_limits_of_protocol_version_6_are_opened() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cargo");
    let folder = tempfile::tempdir().unwrap();
    for name in ["state", "log"] {
        std::fs::copy(tests.join("stored/wire-6").join(name), folder.path().join(name)).unwrap();
    }
    // The same daemon wrote this recording, which has its configuration.
    let recording = vault::recording(&tests.join("regressions/overrides-and-a-restart-across-nodes.rec")).unwrap();
    let Some(Ok(Item::Head(head))) = Reader::new(&recording).unwrap().next() else { panic!("it has no head") };
    let Begin::Start(start) = head.begin else { panic!("it begins in the middle") };
    let (_storage, found) = Storage::open(folder.path()).unwrap();
    assert_eq!((found.damage, found.torn), (None, false));
    let controller = Controller::new(Start { state: found.state, log: found.log, ..*start }).unwrap();
    let record = controller.record().unwrap();
    assert_eq!(record.wire_version, 6);
    assert!(record.overrides.standby.contains_key(&hearth_types::NodeName::new("h2")));
    assert!(record.overrides.disabled.contains_key("backup") && record.is_excluded(&"backup".into()));
}

/// Harm: a later release takes the padding of a reused file, or lines that were written together, for damage.
#[test]
fn reused_files_are_opened() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/cargo/stored/padded");
    let folder = tempfile::tempdir().unwrap();
    for name in ["state", "log"] {
        std::fs::copy(stored.join(name), folder.path().join(name)).unwrap();
    }
    let (_storage, found) = Storage::open(folder.path()).unwrap();
    assert_eq!((found.damage, found.torn, found.log.len()), (None, false, 31));
    assert!(found.state.is_some_and(|state| state.starts_with('{') && state.ends_with('}')));
}
