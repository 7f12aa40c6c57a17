//! Groups that hold data fail over only on proof (R-TAKE-20), and return to the node that used the data last (R-TAKE-21).

use super::script::{GROUPS, play, play_with_mutant};
use hearth_sim::layout::ms;
use hearth_sim::{Act, Mutant, Simulator, timeline};

const ONLY_DATA_WAITS: &str = "expect web on b; expect /srv nowhere; expect db nowhere; expect 10.0.0.50 nowhere";

/// Makes node b the owner of all groups, although they prefer node a.
const OWNED_BY_B: &str = "begin; stop a; unwatched 2s; start a; unwatched 3s; expect /srv on b";

#[test]
fn r_take_20_a_split_does_not_mount_a_disk_twice() {
    let scenario = format!(
        "cluster a b; {GROUPS}; begin; split a; run 5s; expect /srv on a; expect db on a; expect web started 1 on b;
         heal; run 5s; expect well; expect /srv started 1 on a; expect /srv started 0 on b"
    );
    play_with_mutant(Mutant::AssumesConsent, "/srv runs on a and b", &scenario);
}

#[test]
fn r_take_20_data_waits_for_a_lost_node_until_an_operator_confirms_the_loss() {
    let scenario = format!(
        "cluster a b; {GROUPS}; begin; power-off a; run 70s; {ONLY_DATA_WAITS}; confirm-off b a; run 1s; expect db on b"
    );
    play_with_mutant(Mutant::AssumesConsent, "b starts /srv, but has missed the writes of a", &scenario);
}

#[test]
fn r_take_20_a_storage_script_does_not_run_twice_beside_a_silent_owner() {
    for fault in ["freeze a", "kill a", "pause a"] {
        play(&format!("cluster a b; group a drbddisk db; begin; {fault}; run 5s; expect drbddisk started 0 on b"));
    }
}

#[test]
fn r_take_20_a_restart_of_the_survivor_does_not_end_the_wait() {
    for restart in ["kill b", "power-off b", "stop b; run 2s", "power-off b; lose-state b"] {
        play(&format!(
            "cluster a b; {GROUPS}; begin; power-off a; run 2s; {restart}; start b; run 5s; {ONLY_DATA_WAITS}"
        ));
    }
}

#[test]
fn r_take_20_written_consent_lets_data_fail_over_on_silence() {
    for protection in ["", "tiebreaker ping", "stonith null"] {
        play(&format!(
            "cluster a b; unfenced_takeover yes; {protection}; {GROUPS}; begin; power-off a; run 4s; expect db on b"
        ));
    }
}

#[test]
fn r_take_20_a_written_refusal_lets_nothing_fail_over() {
    play(&format!(
        "cluster a b; unfenced_takeover no; {GROUPS}; begin; power-off a; run 4s; expect web nowhere; expect /srv nowhere;
         confirm-off b a; run 1s; expect well"
    ));
}

#[test]
fn r_take_20_neither_a_tiebreaker_nor_the_null_device_is_proof() {
    for protection in ["tiebreaker ping", "tiebreaker disk", "stonith null"] {
        play(&format!(
            "cluster a b; {protection}; {GROUPS}; group a drbddisk; begin; power-off a; run 6s; {ONLY_DATA_WAITS};
             expect drbddisk nowhere; confirm-off b a; run 2s; expect db on b; expect drbddisk on b"
        ));
    }
}

#[test]
fn r_take_20_the_null_device_does_not_let_a_disk_be_mounted_twice() {
    for nodes in ["a b", "a b c"] {
        play(&format!(
            "cluster {nodes}; stonith null; {GROUPS}; begin; freeze a; run 8s; expect /srv on a; expect db on a"
        ));
    }
}

#[test]
fn r_take_20_a_fence_or_a_watchdog_reset_is_proof() {
    for protection in ["stonith yes", "tiebreaker disk; watchdog 3s"] {
        play(&format!("cluster a b; {protection}; {GROUPS}; begin; power-off a; run until db on b within 12s"));
    }
}

#[test]
fn r_take_20_a_release_is_proof() {
    for command in ["stop a", "standby a", "takeover b"] {
        play(&format!("cluster a b; {GROUPS}; begin; {command}; run until db on b within 1s"));
    }
}

#[test]
fn r_take_20_the_loss_of_the_backup_node_does_not_stop_data() {
    play(&format!(
        "cluster a b; {GROUPS}; begin; power-off b; run 3s; kill a; start a; run 3s; expect well; expect /srv started 1 on a;
         dies a db; run 6s; expect db on a"
    ));
}

#[test]
fn r_take_20_three_nodes_need_proof_or_consent_too() {
    let cluster = "cluster a b c; group a,b Filesystem::/dev/sdb1::/srv::ext4";
    play(&format!(
        "{cluster}; begin; power-off a; run 5s; expect /srv nowhere; confirm-off b a; run 2s; expect /srv on b"
    ));
    play(&format!("{cluster}; unfenced_takeover yes; begin; power-off a; run 5s; expect /srv on b"));
}

#[test]
fn r_take_20_only_a_wait_that_nobody_chose_is_degraded() {
    for (cluster, health) in [
        (format!("a b; {GROUPS}"), "degraded"),
        (format!("a b; tiebreaker ping; {GROUPS}"), "degraded"),
        (format!("a b; stonith null; {GROUPS}"), "degraded"),
        ("a b c; group a web".to_owned(), "degraded"),
        (format!("a b; unfenced_takeover no; {GROUPS}"), "ok"),
        (format!("a b; unfenced_takeover yes; {GROUPS}"), "ok"),
        (format!("a b; stonith yes; {GROUPS}"), "ok"),
        ("a b; group a 10.0.0.50 web".to_owned(), "ok"),
        ("a b c; unfenced_takeover no; group a web".to_owned(), "ok"),
        ("a b c; group a 10.0.0.50".to_owned(), "ok"),
    ] {
        play(&format!("cluster {cluster}; begin; expect health {health} on a; expect health {health} on b"));
    }
}

#[test]
fn r_take_21_data_returns_to_its_last_user_instead_of_the_preferred_node() {
    for (nodes, absence) in [("a b", "3s"), ("a b", "600ms"), ("a b c", "3s")] {
        let groups = GROUPS.replace("group a", "group a,b");
        play(&format!(
            "cluster {nodes}; {groups}; {OWNED_BY_B}; power-off b; run {absence}; start b; run 5s; expect /srv on b;
             expect /srv started 1 on a; expect well"
        ));
    }
}

#[test]
fn r_take_21_data_returns_to_its_last_user_after_both_nodes_have_booted() {
    for boots in [
        "power-off a; power-off b; start a; run 4s; expect /srv nowhere; start b",
        "power-off a; power-off b; start b; run 4s; start a",
        "power-off a; power-off b; start a; start b",
        "power-off b; run 2s; power-off a; start a; run 4s; expect /srv nowhere; start b",
        "power-off b; run 2s; power-off a; start a; start b",
        "power-off b; run 2s; power-off a; start b; run 4s; start a",
    ] {
        play(&format!(
            "cluster a b; {GROUPS}; {OWNED_BY_B}; {boots}; run 6s; expect /srv on b; expect /srv started 1 on a"
        ));
    }
}

#[test]
fn r_take_21_data_does_not_return_to_a_node_that_was_confirmed_as_off() {
    play(&format!(
        "cluster a b; {GROUPS}; {OWNED_BY_B}; power-off b; run 2s; confirm-off a b; run 2s; start b; run 5s; expect /srv on a;
         expect /srv started 1 on b"
    ));
}

/// Harm: the return counts as an operator's move, so a node that keeps crashing is never quarantined.
#[test]
fn r_take_21_the_return_does_not_forget_the_losses_of_a_node() {
    let crashes = "power-off b; run 2s; start b; run 3s; ".repeat(3);
    play(&format!("cluster a b; {GROUPS}; {OWNED_BY_B}; {crashes}expect event node-left-out of b; expect /srv on b"));
}

/// Harm: the DC requests and ends the return of a running group hundreds of times a second.
#[test]
fn r_take_21_the_return_of_a_group_that_is_already_there_is_requested_once() {
    play(
        "cluster a b c; group c Filesystem::/dev/sdb1::/srv::ext4; begin; freeze c; run 800ms; thaw c; run 5s; expect /srv on c",
    );
    play(
        "cluster a b c; group c Filesystem::/dev/sdb1::/srv::ext4; start a; start b; start c; unwatched 200ms; freeze c; run 800ms; thaw c; run 5s; expect /srv on c",
    );
}

#[test]
fn r_take_21_the_return_does_not_pin_a_group() {
    let returned = format!("cluster a b; {GROUPS}; {OWNED_BY_B}; power-off b; run 3s");
    play(&format!("{returned}; start b; run 5s; failback a; run 2s; expect /srv on a"));
    play(&format!("{returned}; agent b /srv fails to start; start b; run 8s; expect db on a"));
}

#[test]
fn r_take_21_a_replica_with_an_equal_score_is_not_promoted_when_the_primary_returns() {
    const CRM: &str =
        "primitive db ocf:heartbeat:pgsql\nms dbs db\nlocation any dbs rule role=Promoted 1: defined #uname\n";
    let promoted = "db:promoted".into();
    for (seed, primary, do_both_boot) in (0..12).map(|seed| (seed, seed as usize % 2, seed % 4 >= 2)) {
        let mut layout = super::crm_cluster::layout(CRM, 2);
        layout.stonith = false;
        let mut world = Simulator::with_healthy_cluster(layout, seed, None);
        let (replica, mut play) = (1 - primary, |act| {
            world.act(&act);
            world.run(ms(4000));
            let promotions = world.site.hosts[1 - primary].start_counts.get(&promoted).copied();
            (world.site.running_on(&promoted), promotions)
        });

        play(Act::Stop(replica));
        let before = play(Act::Start(replica));
        assert_eq!(before.0, [primary], "seed {seed}");
        play(Act::PowerOff(primary));
        if do_both_boot {
            play(Act::PowerOff(replica));
            play(Act::Start(replica));
        }
        let after = play(Act::Start(primary));
        let log = timeline::format_events(&world.site, hearth_types::Timestamp::ZERO, false);
        assert!(after == before && world.violations.is_empty(), "seed {seed}: {after:?} {:?}\n{log}", world.violations);
    }
}
