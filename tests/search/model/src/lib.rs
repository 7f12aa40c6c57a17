//! A model of the lease and takeover rules (protocol section 3) for one owner and its voters. It is small enough for a
//! model checker to visit every reachable state. With all rules there are never two owners, and without any one of the
//! conditions marked (M) there are.
//!
//! The model is independent of the product, and specifies its behaviour in a few hundred lines.
//! tests/search/model/README.md lists what it leaves out. The input of a search is [`Rules`], which bounds the events
//! that may occur. The output is a [`SearchResult`]: the number of states and, if there is one, the shortest trace to
//! two owners, which [`format_trace`] prints. A search that finds no violation has visited every reachable state.
//!
//! [`pair`] is a separate model for two nodes, [`survivor`] one for a node without a majority, and [`in_sync`] one for
//! the promotion of a replicated resource.

pub mod cluster_state;
pub mod condition;
pub mod in_sync;
mod leases;
pub mod pair;
mod replicated_log;
mod search;
pub mod state;
pub mod steps;
pub mod survivor;
mod trace;

pub use condition::Condition;
pub use search::{MILESTONES, SearchResult};
pub use steps::Rules;
pub use trace::format_trace;
