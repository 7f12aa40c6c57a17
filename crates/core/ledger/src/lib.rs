//! The replicated log from which the cluster state is computed.
//!
//! An epoch with two or more voters is one omnipaxos configuration. In an epoch with a single voter, that voter decides
//! entries by itself (R-LEDGER-2).
//!
//! This crate manages the epochs. It founds the first epoch (R-JOIN-1), forces an epoch when a node continues without
//! its peer (R-LEDGER-5), changes the voters with an omnipaxos stop-sign, and handles diverged epochs (R-LEDGER-6). Its
//! inputs are peer messages, timer ticks and proposals. Its outputs are disk writes, messages and decided entries, in
//! the order in which they must take effect.
//!
//! The crate does not track node liveness or evaluate permits, and interprets entries only through `cib::apply`. It
//! touches no disk, clock or random source.
//!
//! Invariants:
//! * A message reaches omnipaxos only if it belongs to the current epoch, comes from a voter and is addressed to this
//!   node (R-LEDGER-7).
//! * A voter is a name together with a persisted identity, so a node that lost its state never votes as its former
//!   self.
//! * Every output after a `Persist` depends on that write.
#![forbid(unsafe_code)]

mod catch_up;
mod durable;
mod epochs;
pub mod founding;
mod lazy_text;
mod learners;
mod merge;
mod message;
mod notes;
mod paxos;
mod replicated_log;
mod retained;
mod revoke;
mod rollback;
mod storage;
mod write_counters;

pub use durable::{RestoreError, apply_journal};
pub use lazy_text::LazyText;
pub use learners::is_learner_of;
pub use merge::{LocalFiles, MergePlan};
pub use message::{DivergenceOffer, JoinRequest, LogMessage};
pub use notes::{Deadtimes, Note, ReleasedAssignments};
pub use replicated_log::{EpochRelation, LogOutput, LogParams, ReplicatedLog};
pub use retained::ChangeStamps;
pub use storage::LogItem;
