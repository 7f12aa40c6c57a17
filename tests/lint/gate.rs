//! Checks the lists in tests/gate, because a test program ignores a name that it does not have.

use crate::source::{assert_no_violations, files, read};

const CABLE_TESTS: &str = "tests/namespaces/cable";
/// The modules of cable tests that the gate omits. They search, measure, or need further packages.
const OMITTED_MODULES: [&str; 10] =
    ["beside", "crowd", "flood", "groups", "growth", "idle", "matrix", "short", "soak", "typos"];

fn listed_tests(list: &str) -> Vec<String> {
    read(&format!("tests/gate/{list}")).lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

/// Harm: a renamed test silently leaves the gate.
#[test]
fn every_listed_test_exists() {
    let (files, mut violations) = (files(), Vec::new());
    for (list, directory) in [("cables", CABLE_TESTS), ("searches", "crates/sim/tests/sim")] {
        for name in listed_tests(list) {
            let (module, function) = name.rsplit_once("::").unwrap_or_default();
            let stem = format!("{directory}/{}", module.trim_end_matches("::tests").replace("::", "/"));
            let mut paths = [format!("{stem}.rs"), format!("{stem}/mod.rs")].into_iter();
            if !paths.any(|path| files.contains(&path) && read(&path).contains(&format!("fn {function}()"))) {
                violations.push(format!("tests/gate/{list}: there is no test {name}"));
            }
        }
    }
    assert_no_violations(violations);
}

#[test]
fn the_gate_has_a_cable_test_of_every_feature() {
    let (listed, mut violations) = (listed_tests("cables"), Vec::new());
    for path in files() {
        let module = path.strip_prefix(&format!("{CABLE_TESTS}/")).and_then(|name| name.strip_suffix(".rs"));
        let Some(module) = module.filter(|name| !name.contains('/') && !OMITTED_MODULES.contains(name)) else {
            continue;
        };
        if read(&path).contains("#[test]") && !listed.iter().any(|name| name.starts_with(&format!("{module}::"))) {
            violations.push(format!("{path}: add one of its tests to tests/gate/cables"));
        }
    }
    assert_no_violations(violations);
}
