//! The nftables rules for FULLNAT, in a network namespace that only the test's thread uses.

use hearth_lvs::translate::{AddressPairs, install_rules, installed_rules};
use nix::sched::{CloneFlags, unshare};
use std::process::Command;

/// Harm: a saved rule set does not load, or its old rules replace the current ones unnoticed.
#[test]
#[ignore = "needs root: ./run test"]
fn the_rules_load_from_a_saved_rule_set_and_a_reload_is_noticed() {
    let scenario = || {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        let pairs = [("192.0.2.80", "192.0.2.11"), ("2001:db8::80", "2001:db8::11")];
        let pairs: AddressPairs =
            pairs.iter().map(|(virtual_ip, real)| (virtual_ip.parse().unwrap(), real.parse().unwrap())).collect();
        let file = "shop+api@2.cf";

        install_rules(file, &pairs).unwrap();
        let before = installed_rules(file).unwrap();
        assert_eq!(before.len(), 2);
        install_rules("other", &pairs).unwrap();
        assert_eq!(installed_rules(file).unwrap(), before);

        let reload = Command::new("sh")
            .args(["-c", "saved=$(nft list ruleset) && echo \"$saved\" | nft -f -"])
            .output()
            .unwrap();
        assert!(reload.status.success(), "{}", String::from_utf8_lossy(&reload.stderr));
        assert_eq!(installed_rules(file).unwrap().len(), 4);
        install_rules(file, &pairs).unwrap();
        assert_eq!(installed_rules(file).unwrap().len(), 2);
    };
    std::thread::spawn(scenario).join().unwrap();
}
