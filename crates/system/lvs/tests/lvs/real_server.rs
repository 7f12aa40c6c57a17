//! The settings of a real server, in a network namespace that only the test's thread uses.

use hearth_lvs::{real_server, settings};
use nix::sched::{CloneFlags, unshare};

/// Harm: a real server passes the check, but answers ARP for the virtual IP and takes the clients from the director.
#[test]
#[ignore = "needs root: ./run test"]
fn only_arp_settings_that_hide_the_virtual_ip_are_accepted() {
    let scenario = || {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        for (ignore, announce, problem_count) in
            [("0", "2", 1), ("1", "2", 0), ("2", "2", 0), ("3", "2", 1), ("7", "2", 1), ("8", "2", 0), ("1", "3", 1)]
        {
            settings::set_sysctl("net/ipv4/conf/all/arp_ignore", ignore).unwrap();
            settings::set_sysctl("net/ipv4/conf/all/arp_announce", announce).unwrap();
            let problems = real_server::find_problems(&[], false).unwrap();
            assert_eq!(problems.len(), problem_count, "{ignore} and {announce}: {problems:?}");
        }
    };
    std::thread::spawn(scenario).join().unwrap();
}
