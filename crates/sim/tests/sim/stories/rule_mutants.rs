//! Shows the harm that each rule prevents. A short scenario is played twice: with the real daemons, drivers and agents,
//! and with a mutant that breaks the rule.

use hearth_sim::agent::AgentFault;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::scenario::play_scenario;
use hearth_sim::{Act, Mutant, Simulator};

/// Asserts that the scenario passes, and that with `mutant` it fails with a message that contains `harm`.
fn assert_prevents(harm: &str, mutant: Mutant, scenario: &str) {
    assert_eq!(play_scenario(scenario, None).failures, Vec::<String>::new(), "{}", play_scenario(scenario, None).text);
    let played = play_scenario(scenario, Some(mutant));
    assert!(played.failures.iter().any(|failure| failure.contains(harm)), "{:?}\n{}", played.failures, played.text);
}

const DATABASE_SETUP: &str = "cluster a b\ngroup a db\nbegin\n";
const ADDRESS_SETUP: &str = "cluster a b\ngroup a 10.0.0.50\nbegin\n";

#[test]
fn r_mem_7_a_node_that_cannot_bind_its_port_does_not_declare_its_peer_dead() {
    let scenario =
        format!("{DATABASE_SETUP}port b taken\nunwatched 5s\nexpect db on a\nport b free\nunwatched 5s\nexpect well\n");
    assert_prevents("b starts db while a runs it, and has no open medium itself", Mutant::HidesClosedPaths, &scenario);
}

#[test]
fn r_mem_6_nodes_with_different_keys_do_not_declare_each_other_dead() {
    let scenario = format!("{DATABASE_SETUP}kill b\nwrong-key b on\nstart b\nunwatched 5s\nexpect db on a\n");
    assert_prevents("gets packets of it that it cannot read", Mutant::IgnoresRefused, &scenario);
}

#[test]
fn r_mem_6_a_node_that_ran_alone_does_not_mistake_a_wrong_key_for_silence() {
    let scenario = format!(
        "{DATABASE_SETUP}freeze a\nunwatched 2s\npower-off b\nwrong-key b on\nkill a\nthaw a\nstart a\nunwatched 1s\nstart b\n\
         unwatched 5s\nexpect db on a\n"
    );
    assert_prevents("gets packets of it that it cannot read", Mutant::IgnoresRefused, &scenario);
}

#[test]
fn r_mem_6_a_peer_with_a_wrong_key_does_not_stop_running_resources() {
    let scenario = format!(
        "{DATABASE_SETUP}power-off b\nunwatched 2s\nwrong-key b on\nstart b\nkill a\nunwatched 1s\nstart a\nunwatched 5s\n\
         expect db on a\nexpect db started 1 on a\n"
    );
    assert_eq!(
        play_scenario(&scenario, None).failures,
        Vec::<String>::new(),
        "{}",
        play_scenario(&scenario, None).text
    );
}

#[test]
fn r_mem_9_a_lost_peer_does_not_count_as_an_unreachable_ping_node() {
    let scenario = "cluster a b\ntiebreaker ping\nown_pings yes\nucast no\ngroup a 10.0.0.50\nbegin\npower-off a\nunwatched 3s\n\
                 expect 10.0.0.50 on b\n";
    assert_prevents("10.0.0.50 is nowhere", Mutant::CountsMembersAsPingNodes, scenario);
}

#[test]
fn r_take_6_a_node_does_not_add_an_address_for_which_its_peer_answers() {
    let scenario =
        format!("{ADDRESS_SETUP}deaf a on\ndeaf b on\nunwatched 5s\nexpect 10.0.0.50 on a\nexpect no overlap\n");
    assert_prevents("sees it answer for that", Mutant::IgnoresProbeResponses, &scenario);
}

#[test]
fn r_take_6_a_deaf_node_that_ran_alone_does_not_take_an_address_in_use() {
    let scenario = "cluster a b\ngroup a 10.0.0.50\nstart b\nunwatched 2s\nstop b\nunwatched 1s\nstart a\nunwatched 2s\n\
                 deaf b on\nstart b\nunwatched 5s\nexpect 10.0.0.50 on a\nexpect no overlap\n";
    assert_prevents("sees it answer for that", Mutant::IgnoresProbeResponses, scenario);
}

#[test]
fn r_take_1_a_node_without_state_does_not_mount_the_disk_of_a_hung_peer() {
    let scenario = "cluster a b\nunfenced_takeover yes\ngroup a Filesystem::/dev/sdb1::/srv::ext4\nbegin\npower-off b\nlose-state b\nfreeze a\nstart b\n\
                 unwatched 5s\nexpect /srv on a\nexpect no overlap\n";
    assert_prevents("/srv is on a and b", Mutant::IgnoresProbeResponses, scenario);
}

#[test]
fn r_pair_1_a_fence_device_that_proves_nothing_permits_no_takeover() {
    let scenario =
        "cluster a b\nstonith yes\ngroup a db\nbegin\nswitch a proves nothing\nkill a\nunwatched 5s\nexpect db on a\n";
    assert_prevents("db runs on a and b", Mutant::TrustsAnyDevice, scenario);
}

#[test]
fn r_pair_2_an_isolated_owner_does_not_fence_its_healthy_peer() {
    let scenario = "cluster a b\nstonith yes\ndefault_router no\ngroup a 10.0.0.50\nbegin\npull a 0\npull a 1\nunwatched 5s\n\
                 expect no event node-fenced of b\nexpect 10.0.0.50 on b\n";
    assert_prevents("node-fenced", Mutant::HidesCarrier, scenario);
}

#[test]
fn r_ledger_3_a_full_disk_on_the_standby_does_not_keep_the_service_down() {
    let scenario = format!("{ADDRESS_SETUP}disk b full\nstandby a\nunwatched 2s\nexpect event permit of b\n");
    assert_prevents("nobody told `permit` of b", Mutant::HidesFullDisk, &scenario);
}

#[test]
fn r_lease_11_an_ungated_address_does_not_outlive_its_frozen_owner() {
    let scenario = "cluster a b\ngate no\ngroup a 10.0.0.50\nbegin\nfreeze a\nunwatched 5s\nexpect 10.0.0.50 on b\n";
    assert_prevents("10.0.0.50 is on a", Mutant::GateFailsOpen, scenario);
}

/// Freezes the owner in 20 pairs that have no address gate and 30 % packet loss. Returns the number of pairs in which
/// both nodes answered for the address.
fn count_overlaps(mutant: Option<Mutant>) -> usize {
    let overlaps = |seed: &u64| {
        let mut layout = Layout::new(2);
        layout.gate = false;
        layout.variants = vec![vec![group(&["a"], vec![address("10.0.0.50")])]];
        let mut world = Simulator::with_healthy_cluster(layout, *seed, mutant);

        world.act(&Act::Loss { link: 0, permille: 300 });
        world.act(&Act::Freeze(0));
        world.run(ms(6000));
        assert!(world.site.hosts[1].kernel.is_running(&"10.0.0.50".into()), "seed {seed}");
        !world.overlap_time().is_zero()
    };
    (0..20).filter(overlaps).count()
}

#[test]
fn r_take_6_lost_probe_replies_are_not_mistaken_for_silence() {
    assert_eq!(count_overlaps(None), 0);
    assert!(count_overlaps(Some(Mutant::FakesGates)) > 2);
}

#[test]
fn r_take_10_a_database_is_not_started_during_maintenance() {
    let scenario = format!("{DATABASE_SETUP}maintenance a on\ndies a db\nunwatched 20s\nexpect db nowhere\n");
    assert_prevents("db is on a", Mutant::ForgetsMaintenance, &scenario);
}

#[test]
fn r_leave_2_a_database_survives_a_restart_of_the_daemon() {
    let scenario = format!("{DATABASE_SETUP}kill a\nrun 200ms\nstart a\nunwatched 5s\nexpect db started 1 on a\n");
    assert_prevents("db was started 2 times on a", Mutant::EndsServices, &scenario);
}

#[test]
fn r_ledger_3_a_start_delayed_by_a_hung_disk_is_dropped_if_the_owner_is_back() {
    // Node `a` returns before the disk of `b` recovers, and uses a different key.
    let scenario = format!(
        "{DATABASE_SETUP}kill a\nwrong-key a on\nrun 400ms\ndisk b hangs\nrun 400ms\nstart a\nunwatched 2s\ndisk b fast\n\
         unwatched 10s\nexpect db on a\n"
    );
    assert_prevents("b starts db while a runs it", Mutant::RunsObsoleteStarts, &scenario);
}

#[test]
fn r_ledger_3_an_address_delayed_by_a_hung_disk_is_not_added_if_the_owner_answers() {
    let scenario = format!(
        "{ADDRESS_SETUP}freeze a\nrun 400ms\ndisk b hangs\nrun 400ms\ndeaf b on\ndeaf a on\nkill a\nstart a\nunwatched 2s\n\
         disk b fast\nunwatched 10s\nexpect no overlap\n"
    );
    assert_prevents("10.0.0.50", Mutant::RunsObsoleteStarts, &scenario);
}

/// Returns how often `b` stops a service that runs only on `a`, if the script on `b` always reports it as running.
fn count_stops(mutant: Option<Mutant>) -> u32 {
    let mut layout = Layout::new(2);
    layout.variants = vec![vec![group(&["a"], vec![script("db")])]];
    let mut world = Simulator::with_healthy_cluster(layout, 1, mutant);

    world.act(&Act::Agent { node: 1, resource: "db".into(), fault: Some(AgentFault::ReportsRunning) });
    world.act(&Act::Kill(1));
    world.act(&Act::Start(1));
    world.run(ms(40_000));
    assert_eq!(world.site.running_on(&"db".into()), [0]);
    world.site.hosts[1].stop_count
}

#[test]
fn r_take_8_a_resource_that_always_reports_running_is_stopped_only_once() {
    assert_eq!(count_stops(None), 1);
    assert!(count_stops(Some(Mutant::TrustsStatus)) > 2);
}

#[test]
fn r_lease_10_a_frozen_owner_stops_answering_even_with_the_shortest_deadtime() {
    let times = "timing deadtime 50ms keepalive 6ms warntime 25ms";
    let cluster = ADDRESS_SETUP.replace("begin", &format!("{times}\nbegin"));
    let scenario = format!("{cluster}freeze a\nrun 300ms\nexpect 10.0.0.50 on b\nexpect no overlap\n");
    assert_prevents("10.0.0.50", Mutant::GateFailsOpen, &scenario);
}

#[test]
fn r_lease_7_a_node_without_state_waits_for_the_watchdog_of_a_hung_peer() {
    let scenario = "cluster a b\ntiebreaker disk\nwatchdog 3s\nlate_watchdog yes\ngroup a db\nbegin\nfreeze a\n\
                 lose-state b\nstart b\nunwatched 40s\nexpect well\n";
    assert_prevents("db runs on a and b", Mutant::WatchdogIsLate, scenario);
}
