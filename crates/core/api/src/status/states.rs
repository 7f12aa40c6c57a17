//! The states in a status. Their spellings are part of the JSON output, which scripts read.

use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Defines an enum that is written as one of these strings, and that preserves any other string.
macro_rules! state_type {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
            /// An unknown value, which was sent by a newer daemon.
            Other(String),
        }

        impl $name {
            /// Returns the spelling in JSON.
            pub fn as_str(&self) -> &str {
                match self {
                    $($name::$variant => $text,)*
                    $name::Other(text) => text,
                }
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> $name {
                match text {
                    $($text => $name::$variant,)*
                    other => $name::Other(other.into()),
                }
            }
        }

        impl Default for $name {
            fn default() -> $name {
                $name::Other(String::new())
            }
        }

        /// Compares the state with its JSON spelling, so that tests check the spelling too.
        impl PartialEq<&str> for $name {
            fn eq(&self, text: &&str) -> bool {
                self.as_str() == *text
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self.as_str(), f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<$name, D::Error> {
                String::deserialize(deserializer).map(|text| text.as_str().into())
            }
        }
    };
}

state_type! {
    /// The health of the whole cluster.
    Health {
        /// Everything is running and protected.
        ///
        /// No fault threatens a failover.
        Ok = "ok",
        /// A group is changing, or one more fault may cause an outage.
        Degraded = "degraded",
        /// Something that should run is down.
        Failed = "failed",
    }
}

state_type! {
    /// The state of a node, as the reporting node sees it.
    NodeState {
        /// The node's daemon is starting.
        Init = "init",
        /// The node's daemon is running, but is not active yet.
        Up = "up",
        /// The node's daemon is active.
        Active = "active",
        /// The node's daemon is shutting down.
        Leaving = "leaving",
        /// The node's heartbeats have stopped.
        Dead = "dead",
        /// The node's heartbeats arrive, but the node does not receive those of the reporting node.
        OneWay = "one-way",
        /// No heartbeat has ever arrived from the node.
        NeverSeen = "never-seen",
    }
}

state_type! {
    /// The state of a heartbeat path.
    LinkState {
        /// The link is working.
        Up = "up",
        /// The link is not working.
        Dead = "dead",
    }
}

state_type! {
    /// The state of a resource or a group.
    RunState {
        /// The resource or group is running.
        Started = "started",
        /// The resource or group is starting, or will start.
        Starting = "starting",
        /// The resource or group is stopping.
        Stopping = "stopping",
        /// The resource or group is not running.
        Stopped = "stopped",
        /// A start or a monitor has failed.
        Failed = "failed",
        /// The resource or group can neither be started nor be confirmed as stopped.
        Blocked = "blocked",
        /// The resource has not been probed, or its node is silent. A group never has this state.
        Unknown = "unknown",
    }
}
