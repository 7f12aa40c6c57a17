//! Agents that lie of a mount as real ones do: "stopped" of what a container still has, "not mounted" of what the table calls
//! by another name. What comes of it is judged by what machines really have.

use hearth_sim::Mutant;
use hearth_sim::scenario::play;

const PAIR: &str = "cluster a b\ngroup a 10.0.0.50 Filesystem::/dev/sdb1::/srv::ext4\nbegin\n";

/// That the honest agent keeps the disk on one machine, and that the truth shows what the lying one does.
fn lies(acts: &str, mutant: Mutant) {
    let source = format!("{PAIR}{acts}");
    assert_eq!(play(&source, None).failures, Vec::<String>::new());
    let played = play(&source, Some(mutant));
    let twice = |failure: &String| failure.contains("/srv") && failure.contains("on a and b");
    assert!(played.failures.iter().any(twice), "{:?}\n{}", played.failures, played.text);
}

/// R-TAKE-8: the unmount has worked, and the disk is still in use. Whoever does not ask it says "stopped".
#[test]
fn an_unmount_that_is_believed_gives_two_owners() {
    lies("agent a /srv fails to stop\nstandby a\nunwatched 8s\nexpect /srv on a\n", Mutant::StopLies);
}

/// R-TAKE-4: a daemon that was started anew looks for the mount, and does not know it by the name that the table shows.
#[test]
fn a_mount_that_is_not_recognised_gives_two_owners() {
    lies("kill a\nunwatched 5s\nstart a\nunwatched 8s\nexpect /srv on a\n", Mutant::ProbeDenies);
}
