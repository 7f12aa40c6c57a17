//! The same faults with other products, where they are installed: what their users would feel on this machine at this hour.
//! That somebody else takes the address is seen; how fast, and whether two answer for it, is written down and judged by nobody.

mod checks;
mod clients;
mod keepalived;
mod moves;
mod pacemaker;

pub use keepalived::KEEPALIVED;
use pacemaker::PACEMAKER;

use crate::bench::{Bench, PATIENCE, Sample, UDP, ms, save_as};
use hearth_lab::{Cluster, Files, now, wait_until};
use std::time::Duration;

/// Another product that moves an address.
pub struct Product {
    /// It, and how fast it was told to be.
    pub name: &'static str,
    /// Without these it is not installed.
    programs: &'static [&'static str],
    /// How often each fault is tried at most: some take long to start.
    runs: usize,
    /// How long its pair may take until one machine alone has answered for a second.
    patience: Duration,
    /// How long its owner is frozen: longer than it waits for one.
    frozen: u64,
    /// Starts it on a machine; `a` is to answer before the others.
    start: fn(&Cluster, &str),
}

impl Product {
    /// Whether this machine has it.
    pub fn is_installed(&self) -> bool {
        let folders = std::env::var_os("PATH").unwrap_or_default();
        let folders: Vec<_> = std::env::split_paths(&folders).chain(["/usr/sbin".into()]).collect();
        self.programs.iter().all(|program| folders.iter().any(|folder| folder.join(program).is_file()))
    }

    /// Starts it on a machine.
    pub fn start(&self, cluster: &Cluster, name: &str) {
        (self.start)(cluster, name);
    }

    /// Two machines with it, of which `a` answers.
    fn pair(&self) -> Bench {
        let bench = Bench::cold(Files::default(), UDP);
        ["a", "b"].iter().for_each(|name| self.start(&bench.cluster, name));
        let mut since = now();
        let quiet = wait_until(self.patience, Duration::from_millis(50), || {
            if bench.observer.answering() != ["a"] {
                since = now();
            }
            (now() - since > ms(1000)).then_some(())
        });
        let log = std::fs::read_to_string(bench.cluster.lab.room("a").join("log/beside.log")).unwrap_or_default();
        assert!(quiet.is_some(), "{}: {:?} answer\n{log}", self.name, bench.observer.answering());
        bench
    }

    fn after(&self, number: u32, fault: &str, happens: impl Fn(&mut Bench) -> u64) {
        if !self.is_installed() {
            return println!("{} is not installed", self.name);
        }
        let runs = std::env::var("HEARTH_RUNS").ok().map_or(1, |runs| runs.parse().expect("HEARTH_RUNS is a number"));
        let once = |_| -> Sample {
            let mut bench = self.pair();
            let from = happens(&mut bench);
            served_by_b(&bench, from);
            let to = bench.watch(ms(1000));
            bench.sample(from, to)
        };
        let samples: Vec<Sample> = (0..self.runs.min(runs)).map(once).collect();
        save_as(&format!("{number} {}: {fault}", self.name), "not judged".into(), &samples, 0);
    }

    fn owner_off(&self, number: u32) {
        self.after(number, "power off", |bench| bench.cluster.lab.power_off("a").unwrap());
    }

    fn owner_frozen(&self, number: u32) {
        let fault = format!("all processes frozen for {} ms", self.frozen / ms(1));
        self.after(number, &fault, |bench| {
            let from = bench.cluster.lab.freeze("a").unwrap();
            served_by_b(bench, from);
            while now() < from + self.frozen {
                bench.watch(ms(10));
            }
            bench.cluster.lab.thaw("a").unwrap();
            from
        });
    }
}

/// Waits until the client is answered by `b`, or has waited for long enough: that is written down, too.
fn served_by_b(bench: &Bench, since: u64) {
    wait_until(PATIENCE, Duration::from_millis(5), || {
        (bench.client.answered_by(since.max(now() - ms(20)))? == "b").then_some(())
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn keepalived_owner_off() {
    KEEPALIVED.owner_off(70);
}

#[test]
#[ignore = "needs root: ./run test"]
fn keepalived_owner_frozen() {
    KEEPALIVED.owner_frozen(71);
}

#[test]
#[ignore = "needs root: ./run test"]
fn pacemaker_owner_off() {
    PACEMAKER.owner_off(80);
}

#[test]
#[ignore = "needs root: ./run test"]
fn pacemaker_owner_frozen() {
    PACEMAKER.owner_frozen(81);
}
