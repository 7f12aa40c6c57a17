//! The warning about IPv6 forwarding, in a network namespace that only the test's thread uses.

use hearth_lvs::settings::{self, IPV6_FORWARDING, ipv6_forwarding_warnings};
use nix::sched::{CloneFlags, unshare};
use std::process::Command;

fn run_ip_command(arguments: &str) {
    assert!(Command::new("ip").args(arguments.split(' ')).status().unwrap().success(), "ip {arguments}");
}

#[test]
#[ignore = "needs root: ./run test"]
fn only_an_advertised_default_route_that_forwarding_would_drop_is_reported() {
    let scenario = || {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        let set = |name: &str, value| settings::set_sysctl(name, value).unwrap();
        let accept_ra = "net/ipv6/conf/up.7/accept_ra";
        let warnings = || ipv6_forwarding_warnings().unwrap();

        run_ip_command("link add up.7 type veth peer name router");
        run_ip_command("link set router up");
        run_ip_command("link set up.7 up");
        set(IPV6_FORWARDING.0, "0");
        set(accept_ra, "1");
        run_ip_command("-6 route add default via fe80::1 dev up.7 metric 5");
        run_ip_command("-6 route add 2001:db8::/48 via fe80::1 dev up.7 proto ra");
        assert_eq!(warnings(), [""; 0]);

        run_ip_command("-6 route add default via fe80::2 dev up.7 proto ra");
        assert!(
            matches!(&warnings()[..], [warning] if warning.contains("net.ipv6.conf.up/7.accept_ra=2")),
            "{:?}",
            warnings()
        );
        for unaffected in ["0", "2"] {
            set(accept_ra, unaffected);
            assert_eq!(warnings(), [""; 0]);
        }

        set(accept_ra, "1");
        set(IPV6_FORWARDING.0, "1");
        assert_eq!(warnings(), [""; 0]);
    };
    std::thread::spawn(scenario).join().unwrap();
}
