//! Tests how a change of one node's ha.cf reaches the file of another node.

use hearth_config::{HaCfChange, differing_directives};

/// Checks rows of our old file, our new file, their old file and their new file. `;` ends a line.
#[track_caller]
fn assert_merged(rows: &[[&str; 4]]) {
    for row in rows {
        let [old, new, other, expected] = row.map(|text| format!("{text};").replace(';', "\n"));
        assert_eq!(HaCfChange { old: &old, new: &new }.apply_to(&other), expected, "{row:?}");
    }
}

#[test]
fn files_without_specific_lines_become_equal() {
    assert_merged(&[
        ["bcast e0;deadtime 2", "bcast e1;deadtime 3;debug 1", "bcast e0;deadtime 2", "bcast e1;deadtime 3;debug 1"],
        // These lines must not differ, so the other node has missed an earlier change.
        ["bcast e0;deadtime 3", "bcast e0;deadtime 3", "# old;bcast e0;deadtime 2;ping r", "bcast e0;deadtime 3"],
        ["bcast e0;bcast e1", "bcast e0;bcast e1", "bcast e0;serial /s", "bcast e0;bcast e1"],
        ["bcast e0 e1", "bcast e0 e1", "bcast e0", "bcast e0 e1"],
        ["mcast e0 g1 694 1 0", "mcast e0 g1 694 1 0", "mcast e0 g2 694 1 0", "mcast e0 g1 694 1 0"],
        ["tiebreaker ping", "tiebreaker ping", "tiebreaker disk /d", "tiebreaker ping"],
    ]);
}

/// Harm: a node sends its heartbeats to itself, or fences itself instead of its peer.
#[test]
fn a_node_keeps_its_own_paths_and_devices() {
    let untouched = "# to a;UCAST  e0 a # x;;node a b";
    assert_merged(&[
        ["node a b;ucast e0 b", "node a b;ucast e0 b", untouched, untouched],
        ["#b;ucast e0 b;rise 2", "#b;ucast e0 b;rise 3", "#a;ucast en5 a;rise 2", "#a;ucast en5 a;rise 3"],
        ["ucast e0 b;rise 3", "ucast e0 b;rise 3", "ucast e0 a;rise 2", "ucast e0 a;rise 3"],
        ["ucast e0 b", "udpport 7;ucast e0 b", "ucast e0 a", "udpport 7;ucast e0 a"],
        ["serial /s0;bcast e1", "serial /s0;bcast e1;gate no", "serial /u;bcast e2", "serial /u;bcast e2;gate no"],
        ["stonith_host * t p='#1'", "stonith_host * t p='#1'", "stonith_host * t p='#2'", "stonith_host * t p='#2'"],
        ["tiebreaker disk /a", "tiebreaker disk /a", "tiebreaker disk /b", "tiebreaker disk /b"],
    ]);
}

#[test]
fn an_edit_of_a_specific_line_stays_on_its_node() {
    assert_merged(&[
        ["ucast e0 b", "ucast e0 b2", "ucast e0 a", "ucast e0 a"],
        ["ucast e0 b", "ucast en5 b", "ucast e0 a", "ucast e0 a"],
        ["serial /s0", "serial /s1", "serial /u", "serial /u"],
        ["node a;watchdog /w 10", "node a;watchdog /w 20", "node a", "node a"],
        ["ucast e0 b;ucast e0 c", "ucast e0 b2;ucast e0 c2", "ucast e0 a;ucast e0 c", "ucast e0 a;ucast e0 c2"],
    ]);
}

/// Harm: the nodes end up with different numbers of heartbeat paths.
#[test]
fn paths_are_added_and_removed_on_all_nodes() {
    assert_merged(&[
        ["ucast e0 b;ucast e1 b1", "ucast e0 b", "ucast e1 a1;ucast e0 a", "ucast e0 a"],
        ["ucast e0 b", "ucast e0 b;bcast e1", "ucast e0 a", "ucast e0 a;bcast e1"],
        ["ucast e0 b", "ucast e1 b1;ucast e1 a1", "ucast e0 a", "ucast e1 b1;ucast e1 a1"],
        ["ucast e0 b", "ucast e0 a;ucast e0 b", "ucast e0 a", "ucast e0 a;ucast e0 b"],
    ]);
}

#[test]
fn a_local_setting_is_neither_copied_nor_removed() {
    assert_merged(&[
        ["rise 2;watchdog /w", "rise 3;watchdog /w", "rise 2;realtime no", "realtime no;rise 3"],
        ["node a", "node a;logfile /a;debug 1", "node a;logfile /b", "node a;logfile /b;debug 1"],
        ["env A=1", "env B=1", "env A=2", "env A=2;env B=1"],
    ]);
}

#[test]
fn differing_directives_ignore_the_spelling() {
    let directives = differing_directives("ucast e0 b\nDeadtime 2\n# b\n", "deadtime  2 # s\nucast e0 a\ndebug 1\n");
    assert_eq!(directives, ["debug", "ucast"]);
}
