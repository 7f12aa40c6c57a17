//! A director that does not respond is reported as unknown; it is not left out.

use hearth_runtime::director::director_views;
use std::fs;
use std::os::unix::net::UnixListener;

#[test]
fn a_dead_or_hung_director_is_not_mistaken_for_a_stopped_one() {
    let run = tempfile::tempdir().unwrap();
    let directory = run.path().join("director");
    fs::create_dir(&directory).unwrap();
    for (name, role) in [("damaged", "ow"), ("dead", "own\n"), ("hung", "own\n"), ("stopped", "watch\n")] {
        fs::write(directory.join(format!("{name}.role")), role).unwrap();
    }
    let _never_accepts = UnixListener::bind(directory.join("hung.sock")).unwrap();

    let expected = [("damaged", "is not running"), ("dead", "is not running"), ("hung", "did not respond")];
    let views = director_views(run.path());
    assert_eq!(views.len(), expected.len(), "{views:?}");
    for (view, (name, reason)) in views.iter().zip(expected) {
        assert!(view.file == name && view.is_owner && view.errors[0].contains(reason), "{view:?}");
    }
}
