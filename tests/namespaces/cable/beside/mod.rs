//! Injects the same faults into other HA products, if they are installed, for a comparison on the same machine at the
//! same time.
//!
//! The tests wait for the other node to take the address over. The outage and any overlap of two owners are recorded,
//! but never fail a test.

mod busy_host;
mod checks;
mod clients;
mod fenced;
mod keepalived;
mod moves;
mod pacemaker;
mod shared_files;

pub use keepalived::KEEPALIVED;
use keepalived::KEEPALIVED_DEFAULTS;
use pacemaker::{PACEMAKER, PACEMAKER_SHORTEST};

use crate::testbed::{ADDRESS_LINE, ECHO_PORT, FailoverSample, TIMEOUT, Testbed, ms, record_samples_with_label};
use hearth_lab::{Cluster, ConfigFiles, now, wait_until};
use std::time::Duration;

/// A product that can fail a virtual IP over.
pub struct ComparedProduct {
    /// The name of the product and its timing settings.
    pub name: &'static str,
    /// The programs that must exist for the product to count as installed.
    programs: &'static [&'static str],
    /// The maximum number of runs for each fault, because some products take long to start.
    max_runs: usize,
    /// The time within which `a` must have been the only owner for one second.
    startup_timeout: Duration,
    /// The time for which the owner is frozen, in nanoseconds. It exceeds the product's failure timeout.
    freeze_duration: u64,
    /// Starts the product on a host, configured so that `a` is the preferred owner.
    start: fn(&Cluster, &str),
}

/// Hearth with its default timers. `short.rs` measures its shortest ones.
const HEARTH_DEFAULTS: ComparedProduct = ComparedProduct {
    name: "Hearth, default timers",
    programs: &[],
    max_runs: 5,
    startup_timeout: Duration::from_secs(20),
    freeze_duration: ms(6000),
    start: |cluster, name| {
        let files = ConfigFiles { ha_cf: String::new(), haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
        cluster.write_config(name, &files).unwrap();
        cluster.start(name).unwrap();
    },
};

const PRODUCTS: [ComparedProduct; 5] =
    [HEARTH_DEFAULTS, KEEPALIVED_DEFAULTS, PACEMAKER, KEEPALIVED, PACEMAKER_SHORTEST];

impl ComparedProduct {
    /// Returns true if the product is installed on the test machine.
    pub fn is_installed(&self) -> bool {
        let directories = std::env::var_os("PATH").unwrap_or_default();
        let directories: Vec<_> = std::env::split_paths(&directories).chain(["/usr/sbin".into()]).collect();
        self.programs.iter().all(|program| directories.iter().any(|directory| directory.join(program).is_file()))
    }

    /// Starts the product on a host.
    pub fn start(&self, cluster: &Cluster, name: &str) {
        (self.start)(cluster, name);
    }

    /// Starts the product on two hosts, and waits until `a` is the only owner.
    fn start_pair(&self) -> Testbed {
        self.start_on(Testbed::new_pair(ConfigFiles::default(), ECHO_PORT))
    }

    fn start_on(&self, testbed: Testbed) -> Testbed {
        ["a", "b"].iter().for_each(|name| self.start(&testbed.cluster, name));

        let mut stable_since = now();
        let settled = wait_until(self.startup_timeout, Duration::from_millis(50), || {
            if testbed.observer.responding_hosts() != ["a"] {
                stable_since = now();
            }
            (now() - stable_since > ms(1000)).then_some(())
        });

        let log = std::fs::read_to_string(testbed.cluster.lab.host_dir("a").join("log/beside.log")).unwrap_or_default();
        assert!(
            settled.is_some(),
            "{}: the responding hosts are {:?}\n{log}",
            self.name,
            testbed.observer.responding_hosts()
        );
        testbed
    }

    fn measure(&self, row_number: u32, fault: &str, inject_fault: impl Fn(&mut Testbed) -> u64) {
        if !self.is_installed() {
            return println!("{} is not installed", self.name);
        }

        let runs = std::env::var("HEARTH_RUNS").ok().map_or(1, |runs| runs.parse().expect("HEARTH_RUNS is a number"));
        let run_once = |_| -> FailoverSample {
            let mut testbed = self.start_pair();
            let from = inject_fault(&mut testbed);
            wait_until_served_by_b(&testbed, from);
            let to = testbed.observe_for(ms(1000));
            testbed.sample(from, to)
        };

        let samples: Vec<FailoverSample> = (0..self.max_runs.min(runs)).map(run_once).collect();
        record_samples_with_label(&format!("{row_number} {}: {fault}", self.name), "not judged".into(), &samples, 0);
    }

    fn measure_power_off(&self, row_number: u32) {
        self.measure(row_number, "power off", |testbed| testbed.cluster.lab.power_off("a").unwrap());
    }

    fn measure_freeze(&self, row_number: u32) {
        let fault = format!("all processes frozen for {} ms", self.freeze_duration / ms(1));
        self.measure(row_number, &fault, |testbed| {
            let from = testbed.cluster.lab.freeze("a").unwrap();
            wait_until_served_by_b(testbed, from);
            while now() < from + self.freeze_duration {
                testbed.observe_for(ms(10));
            }
            testbed.cluster.lab.thaw("a").unwrap();
            from
        });
    }
}

/// Waits until `b` answers the client. A timeout is no failure, and is recorded as a long gap.
fn wait_until_served_by_b(testbed: &Testbed, since: u64) {
    wait_until(TIMEOUT, Duration::from_millis(5), || {
        (testbed.client.last_responder(since.max(now() - ms(20)))? == "b").then_some(())
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn owner_off() {
    (70..).zip(&PRODUCTS).for_each(|(row_number, product)| product.measure_power_off(row_number));
}

#[test]
#[ignore = "needs root: ./run test"]
fn owner_frozen() {
    (80..).zip(&PRODUCTS).for_each(|(row_number, product)| product.measure_freeze(row_number));
}
