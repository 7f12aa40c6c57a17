//! What a rule prevents, seen by leaving it out: the same small story with daemons, drivers or agents as they are, and with
//! one that does not keep the rule.

use hearth_sim::agent::Flaw;
use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::scenario::play;
use hearth_sim::{Act, Mutant, World};

/// The story is well, and with that mutant something like `harm` comes of it.
fn prevents(harm: &str, mutant: Mutant, story: &str) {
    assert_eq!(play(story, None).failures, Vec::<String>::new(), "{}", play(story, None).text);
    let played = play(story, Some(mutant));
    assert!(played.failures.iter().any(|it| it.contains(harm)), "{:?}\n{}", played.failures, played.text);
}

const DATABASE: &str = "cluster a b\ngroup a db\nbegin\n";
const ADDRESS: &str = "cluster a b\ngroup a 10.0.0.50\nbegin\n";

#[test]
fn r_mem_7_a_machine_whose_port_is_taken_takes_the_other_one_for_dead() {
    let story =
        format!("{DATABASE}port b taken\nunwatched 5s\nexpect db on a\nport b free\nunwatched 5s\nexpect well\n");
    prevents("b starts db while a runs it, and has no open medium itself", Mutant::SilenceAccuses, &story);
}

#[test]
fn r_mem_6_two_machines_with_two_keys_take_each_other_for_dead() {
    let story = format!("{DATABASE}kill b\nwrong-key b on\nstart b\nunwatched 5s\nexpect db on a\n");
    prevents("gets packets of it that it cannot read", Mutant::IgnoresRefused, &story);
}

#[test]
fn r_mem_6_who_ran_alone_before_takes_another_key_for_silence() {
    let story = format!(
        "{DATABASE}freeze a\nunwatched 2s\npower-off b\nwrong-key b on\nkill a\nthaw a\nstart a\nunwatched 1s\nstart b\n\
         unwatched 5s\nexpect db on a\n"
    );
    prevents("gets packets of it that it cannot read", Mutant::IgnoresRefused, &story);
}

#[test]
fn r_mem_6_another_key_beside_it_stops_nothing_that_runs() {
    let story = format!(
        "{DATABASE}power-off b\nunwatched 2s\nwrong-key b on\nstart b\nkill a\nunwatched 1s\nstart a\nunwatched 5s\n\
         expect db on a\nexpect db started 1 on a\n"
    );
    assert_eq!(play(&story, None).failures, Vec::<String>::new(), "{}", play(&story, None).text);
}

#[test]
fn r_mem_9_who_has_lost_its_peer_reaches_half_of_the_ping_nodes() {
    let story = "cluster a b\ntiebreaker ping\nown_pings yes\nucast no\ngroup a 10.0.0.50\nbegin\npower-off a\nunwatched 3s\n\
                 expect 10.0.0.50 on b\n";
    prevents("10.0.0.50 is nowhere", Mutant::CountsMembers, story);
}

#[test]
fn r_take_6_two_machines_answer_though_each_sees_the_other_do_it() {
    let story = format!("{ADDRESS}deaf a on\ndeaf b on\nunwatched 5s\nexpect 10.0.0.50 on a\nexpect no overlap\n");
    prevents("sees it answer for that", Mutant::IgnoresWire, &story);
}

#[test]
fn r_take_6_who_ran_alone_and_hears_nobody_takes_what_another_serves() {
    let story = "cluster a b\ngroup a 10.0.0.50\nstart b\nunwatched 2s\nstop b\nunwatched 1s\nstart a\nunwatched 2s\n\
                 deaf b on\nstart b\nunwatched 5s\nexpect 10.0.0.50 on a\nexpect no overlap\n";
    prevents("sees it answer for that", Mutant::IgnoresWire, story);
}

#[test]
fn r_take_1_who_has_no_record_mounts_what_a_hung_machine_still_has() {
    let story = "cluster a b\ngroup a Filesystem::/dev/sdb1::/srv::ext4\nbegin\npower-off b\nlose-state b\nfreeze a\nstart b\n\
                 unwatched 5s\nexpect /srv on a\nexpect no overlap\n";
    prevents("/srv is on a and b", Mutant::IgnoresWire, story);
}

#[test]
fn r_pair_1_a_fence_device_whose_word_proves_nothing_gives_two_owners() {
    let story =
        "cluster a b\nstonith yes\ngroup a db\nbegin\nswitch a proves nothing\nkill a\nunwatched 5s\nexpect db on a\n";
    prevents("db runs on a and b", Mutant::BelievesAnyDevice, story);
}

#[test]
fn r_pair_2_an_isolated_owner_turns_off_the_machine_that_could_go_on() {
    let story = "cluster a b\nstonith yes\ngroup a 10.0.0.50\nbegin\npull a 0\npull a 1\nunwatched 5s\n\
                 expect no event node-fenced of b\nexpect 10.0.0.50 on b\n";
    prevents("node-fenced", Mutant::HidesCarrier, story);
}

#[test]
fn r_ledger_3_the_full_disk_of_a_standby_keeps_the_service_down() {
    let story = format!("{ADDRESS}disk b full\nstandby a\nunwatched 2s\nexpect event permit of b\n");
    prevents("nobody told `permit` of b", Mutant::HidesFullDisk, &story);
}

#[test]
fn r_lease_11_an_address_without_a_gate_outlives_its_owner() {
    let story = "cluster a b\ngate no\ngroup a 10.0.0.50\nbegin\nfreeze a\nunwatched 5s\nexpect 10.0.0.50 on b\n";
    prevents("10.0.0.50 is on a", Mutant::GateFailsOpen, story);
}

/// Of 20 pairs without a gate whose network loses three answers in ten: those where both machines answered after the owner
/// froze.
fn answer_twice(mutant: Option<Mutant>) -> usize {
    let overlaps = |seed: &u64| {
        let mut layout = Layout::new(2);
        layout.gate = false;
        layout.variants = vec![vec![group(&["a"], vec![address("10.0.0.50")])]];
        let mut world = World::settled(layout, *seed, mutant);
        world.act(&Act::Loss { link: 0, permille: 300 });
        world.act(&Act::Freeze(0));
        world.run(ms(6000));
        assert!(world.site.machines[1].kernel.runs(&"10.0.0.50".into()), "seed {seed}");
        !world.two_answered().is_zero()
    };
    (0..20).filter(overlaps).count()
}

#[test]
fn r_take_6_three_answers_that_are_lost_pass_for_silence() {
    assert_eq!(answer_twice(None), 0);
    assert!(answer_twice(Some(Mutant::ClaimsGates)) > 2);
}

#[test]
fn r_take_10_a_database_is_started_while_people_work_on_its_files() {
    let story = format!("{DATABASE}maintenance a on\ndies a db\nunwatched 20s\nexpect db nowhere\n");
    prevents("db is on a", Mutant::ForgetsMaintenance, &story);
}

#[test]
fn r_leave_2_a_database_ends_with_the_daemon_that_is_replaced() {
    let story = format!("{DATABASE}kill a\nrun 200ms\nstart a\nunwatched 5s\nexpect db started 1 on a\n");
    prevents("db was started 2 times on a", Mutant::EndsServices, &story);
}

#[test]
fn r_ledger_3_a_disk_that_hung_starts_what_its_owner_has_again() {
    // `a` is back before the disk of `b` is, and speaks with another key.
    let story = format!(
        "{DATABASE}kill a\nwrong-key a on\nrun 400ms\ndisk b hangs\nrun 400ms\nstart a\nunwatched 2s\ndisk b fast\n\
         unwatched 10s\nexpect db on a\n"
    );
    prevents("b starts db while a runs it", Mutant::StartsWhatWasHeldBack, &story);
}

#[test]
fn r_ledger_3_a_disk_that_hung_takes_an_address_that_its_owner_answers_for_again() {
    let story = format!(
        "{ADDRESS}freeze a\nrun 400ms\ndisk b hangs\nrun 400ms\ndeaf b on\ndeaf a on\nkill a\nstart a\nunwatched 2s\n\
         disk b fast\nunwatched 10s\nexpect no overlap\n"
    );
    prevents("10.0.0.50", Mutant::StartsWhatWasHeldBack, &story);
}

/// How often `b` stops what runs on `a` alone, and what its own script calls running whatever it does.
fn stops(mutant: Option<Mutant>) -> u32 {
    let mut layout = Layout::new(2);
    layout.variants = vec![vec![group(&["a"], vec![script("db")])]];
    let mut world = World::settled(layout, 1, mutant);
    world.act(&Act::Agent { node: 1, resource: "db".into(), flaw: Some(Flaw::SaysRunning) });
    world.act(&Act::Kill(1));
    world.act(&Act::Start(1));
    world.run(ms(40_000));
    assert_eq!(world.site.running_on(&"db".into()), [0]);
    world.site.machines[1].stops
}

#[test]
fn r_take_8_what_a_status_calls_running_for_ever_is_stopped_for_ever() {
    assert_eq!(stops(None), 1);
    assert!(stops(Some(Mutant::BelievesStatus)) > 2);
}

#[test]
fn r_lease_10_a_frozen_owner_goes_on_answering_with_the_shortest_deadtime() {
    let times = "timing deadtime 50ms keepalive 6ms warntime 25ms";
    let cluster = ADDRESS.replace("begin", &format!("{times}\nbegin"));
    let story = format!("{cluster}freeze a\nrun 300ms\nexpect 10.0.0.50 on b\nexpect no overlap\n");
    prevents("10.0.0.50", Mutant::GateFailsOpen, &story);
}

#[test]
fn r_lease_7_who_has_no_state_starts_what_a_machine_that_hangs_still_runs() {
    let story = "cluster a b\ntiebreaker disk\nwatchdog 3s\nlate_watchdog yes\ngroup a db\nbegin\nfreeze a\n\
                 lose-state b\nstart b\nunwatched 40s\nexpect well\n";
    prevents("db runs on a and b", Mutant::WatchdogIsLate, story);
}
