//! What happens, scene by scene.

use super::stage::{ALDER, BIRCH, Scene, Undone};
use hearth_lab::Net;

/// Nothing to feel: the client asks every 2 ms.
const QUIET: u64 = 10;
/// Stop a service, start it elsewhere.
const MOVE: u64 = 100;
/// deadtime, decide, take the address, start the service.
const TAKEOVER: u64 = 500 + 100;

/// The play.
pub(crate) const SCENES: &[Scene] = &[
    Scene {
        title: "Both nodes start at the same moment",
        happens: |stage| stage.start_both(),
        owner: ALDER,
        allowed_ms: 1500,
        undone: None,
    },
    Scene {
        title: "alder hands the service over (hearth standby)",
        happens: |stage| stage.order(ALDER, "standby"),
        owner: BIRCH,
        allowed_ms: MOVE,
        undone: None,
    },
    Scene {
        title: "alder takes the service back (hearth takeover)",
        happens: |stage| stage.order(ALDER, "takeover"),
        owner: ALDER,
        allowed_ms: MOVE,
        undone: None,
    },
    Scene {
        title: "The heartbeat cable of alder, the owner, is pulled",
        happens: |stage| stage.lab().pull(ALDER, &[Net::Heartbeat]),
        owner: ALDER,
        allowed_ms: QUIET,
        undone: Some(Undone {
            text: "the cable is put back",
            happens: |stage| stage.lab().put(ALDER, &[Net::Heartbeat]),
        }),
    },
    Scene {
        title: "The service cable of alder, the owner, is pulled",
        happens: |stage| stage.lab().pull(ALDER, &[Net::Service]),
        owner: BIRCH,
        allowed_ms: 50 + MOVE,
        undone: Some(Undone {
            text: "the cable is put back",
            happens: |stage| stage.lab().put(ALDER, &[Net::Service]),
        }),
    },
    Scene {
        title: "Every cable of birch, the owner, is pulled",
        happens: |stage| stage.lab().pull(BIRCH, &Net::ALL),
        owner: ALDER,
        allowed_ms: TAKEOVER,
        undone: Some(Undone { text: "the cables are put back", happens: |stage| stage.lab().put(BIRCH, &Net::ALL) }),
    },
    Scene {
        title: "The power of alder, the owner, fails",
        happens: |stage| stage.power_off(ALDER),
        owner: BIRCH,
        allowed_ms: TAKEOVER,
        undone: Some(Undone { text: "alder is switched on again", happens: |stage| stage.power_on(ALDER) }),
    },
    Scene {
        title: "The daemon of birch, the owner, is killed (kill -9)",
        happens: |stage| stage.lab().kill_daemon(BIRCH, false),
        owner: BIRCH,
        allowed_ms: QUIET,
        undone: None,
    },
    Scene {
        title: "Every process of birch, the owner, is frozen",
        happens: |stage| stage.lab().freeze(BIRCH),
        owner: ALDER,
        allowed_ms: TAKEOVER,
        undone: Some(Undone { text: "birch is unfrozen", happens: |stage| stage.lab().thaw(BIRCH) }),
    },
    Scene {
        title: "The power of birch, the standby, fails",
        happens: |stage| stage.power_off(BIRCH),
        owner: ALDER,
        allowed_ms: QUIET,
        undone: Some(Undone { text: "birch is switched on again", happens: |stage| stage.power_on(BIRCH) }),
    },
    Scene {
        title: "alder, the owner, is shut down cleanly (hearth stop)",
        happens: |stage| stage.order(ALDER, "stop"),
        owner: BIRCH,
        allowed_ms: MOVE,
        undone: Some(Undone { text: "alder is started again", happens: |stage| stage.start(ALDER) }),
    },
];
