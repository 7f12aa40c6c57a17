//! The scenarios of the demo. Each has a fault or command, and the timers that delay the reaction.

use super::runner::{ALDER, BIRCH, DemoScenario, RecoveryStep};
use hearth_lab::Net;

/// The time for which a node tolerates a lost carrier, in milliseconds.
const CARRIER_GRACE_MS: u64 = 50;
/// The silence after which a node is declared dead, in milliseconds.
const DEADTIME_MS: u64 = 500;

/// The demo scenarios, in the order in which they run.
pub(crate) const DEMO_SCENARIOS: &[DemoScenario] = &[
    DemoScenario {
        title: "Both nodes start at the same moment",
        action: |demo| demo.start_both_nodes(),
        owner: ALDER,
        timers_ms: None,
        recovery: None,
    },
    DemoScenario {
        title: "alder hands the service over (hearth move)",
        action: |demo| demo.run_command(ALDER, &["move", "--to", BIRCH]),
        owner: BIRCH,
        timers_ms: Some(0),
        recovery: None,
    },
    DemoScenario {
        title: "alder takes the service back (hearth move)",
        action: |demo| demo.run_command(ALDER, &["move", "--to", ALDER]),
        owner: ALDER,
        timers_ms: Some(0),
        recovery: None,
    },
    DemoScenario {
        title: "The heartbeat cable of alder, the owner, is pulled",
        action: |demo| demo.lab().pull_cables(ALDER, &[Net::Heartbeat]),
        owner: ALDER,
        timers_ms: Some(0),
        recovery: Some(RecoveryStep {
            text: "the cable is put back",
            action: |demo| demo.lab().reconnect_cables(ALDER, &[Net::Heartbeat]),
        }),
    },
    DemoScenario {
        title: "The service cable of alder, the owner, is pulled",
        action: |demo| demo.lab().pull_cables(ALDER, &[Net::Service]),
        owner: BIRCH,
        timers_ms: Some(CARRIER_GRACE_MS),
        recovery: Some(RecoveryStep {
            text: "the cable is put back",
            action: |demo| demo.lab().reconnect_cables(ALDER, &[Net::Service]),
        }),
    },
    DemoScenario {
        title: "Every cable of birch, the owner, is pulled",
        action: |demo| demo.lab().pull_cables(BIRCH, &Net::ALL),
        owner: ALDER,
        timers_ms: Some(DEADTIME_MS),
        recovery: Some(RecoveryStep {
            text: "the cables are put back",
            action: |demo| demo.lab().reconnect_cables(BIRCH, &Net::ALL),
        }),
    },
    DemoScenario {
        title: "The power of alder, the owner, fails",
        action: |demo| demo.power_off(ALDER),
        owner: BIRCH,
        timers_ms: Some(DEADTIME_MS),
        recovery: Some(RecoveryStep { text: "alder is switched on again", action: |demo| demo.power_on(ALDER) }),
    },
    DemoScenario {
        title: "The daemon of birch, the owner, is killed (kill -9)",
        action: |demo| demo.lab().kill_daemon(BIRCH, false),
        owner: BIRCH,
        timers_ms: Some(0),
        recovery: None,
    },
    DemoScenario {
        title: "Every process of birch, the owner, is frozen",
        action: |demo| demo.lab().freeze(BIRCH),
        owner: ALDER,
        timers_ms: Some(DEADTIME_MS),
        recovery: Some(RecoveryStep { text: "birch is unfrozen", action: |demo| demo.lab().thaw(BIRCH) }),
    },
    DemoScenario {
        title: "The power of birch, the backup node, fails",
        action: |demo| demo.power_off(BIRCH),
        owner: ALDER,
        timers_ms: Some(0),
        recovery: Some(RecoveryStep { text: "birch is switched on again", action: |demo| demo.power_on(BIRCH) }),
    },
    DemoScenario {
        title: "alder, the owner, is shut down cleanly (hearth stop)",
        action: |demo| demo.run_command(ALDER, &["stop"]),
        owner: BIRCH,
        timers_ms: Some(0),
        recovery: Some(RecoveryStep { text: "alder is started again", action: |demo| demo.start_node(ALDER) }),
    },
];
