//! Measures the failover of a fenced pair whose device responds at once, with Hearth and with Pacemaker. Both use their
//! default timers. Pacemaker has no fencing delay, so its nodes could switch each other off in a split.

use super::pacemaker::PACEMAKER_FENCED;
use super::{ComparedProduct, HEARTH_DEFAULTS, wait_until_served_by_b};
use crate::testbed::{ADDRESS_LINE, ECHO_PORT, FailoverSample, Testbed, ms, record_samples_with_label, run_count};
use hearth_lab::{ConfigFiles, wait_until};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

const FENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// A fence agent whose switch is the test: the agent creates `fence`, and the test creates `off`.
const FENCE_AGENT: &str = r#"#!/bin/sh
action=${2:-}
[ "${1:-}" = -o ] || action=$(sed -n 's/^action=//p')
case $action in
    metadata)
        echo '<resource-agent name="fence_bench" shortdesc="switch"><longdesc>switch</longdesc><parameters>'
        printf '<parameter name="%s"><content type="string"/></parameter>' action plug
        echo '</parameters><actions>'
        printf '<action name="%s"/>' on off reboot status monitor metadata
        echo '</actions></resource-agent>' ;;
    status) [ ! -e /mnt/off ] || exit 2 ;;
    off | reboot) touch /mnt/fence; until [ -e /mnt/off ]; do sleep 0.01; done ;;
esac
"#;

const HEARTH_FENCED: ComparedProduct = ComparedProduct {
    name: "Hearth, default timers, fenced",
    start: |cluster, name| {
        let ha_cf = "stonith_host * /mnt/sbin/fence_bench pcmk_host_list=a,b\n".into();
        cluster
            .write_config(name, &ConfigFiles { ha_cf, haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() })
            .unwrap();
        cluster.start(name).unwrap();
    },
    ..HEARTH_DEFAULTS
};

fn measure_once(product: &ComparedProduct, hangs: bool) -> FailoverSample {
    let testbed = Testbed::new_pair(ConfigFiles::default(), ECHO_PORT);
    for name in ["a", "b"] {
        let directory = testbed.cluster.lab.host_dir(name).join("sbin");
        std::fs::create_dir(&directory).unwrap();
        std::fs::write(directory.join("fence_bench"), FENCE_AGENT).unwrap();
        std::fs::set_permissions(directory.join("fence_bench"), std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut testbed = product.start_on(testbed);
    testbed.observe_for(ms(3000));

    let switch = testbed.cluster.lab.host_dir("b");
    let lab = &mut testbed.cluster.lab;
    let from = if hangs { lab.freeze("a") } else { lab.power_off("a") }.unwrap();
    let switch_off = || std::fs::write(switch.join("off"), "").unwrap();
    if !hangs {
        switch_off();
    }
    let is_requested =
        wait_until(FENCE_TIMEOUT, Duration::from_millis(5), || switch.join("fence").exists().then_some(()));
    assert!(is_requested.is_some(), "{} does not fence", product.name);
    if hangs {
        lab.power_off("a").unwrap();
        switch_off();
    }

    wait_until_served_by_b(&testbed, from);
    let to = testbed.observe_for(ms(500));
    testbed.sample(from, to)
}

#[test]
#[ignore = "needs root: ./run test"]
fn owner_off_or_hung() {
    for (row, product) in (90..).zip([HEARTH_FENCED, PACEMAKER_FENCED]).filter(|(_, product)| product.is_installed()) {
        for (fault, hangs) in [("power off", false), ("all processes frozen", true)] {
            let samples: Vec<_> =
                (0..run_count().min(product.max_runs)).map(|_| measure_once(&product, hangs)).collect();
            record_samples_with_label(&format!("{row} {}: {fault}", product.name), "not judged".into(), &samples, 0);
        }
    }
}
