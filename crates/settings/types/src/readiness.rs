//! The result of testing whether a resource would start on a node.

use crate::NodeFact;
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The reason why a readiness test has not passed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadinessError {
    /// A start would fail.
    Failed(String),
    /// The test cannot tell, for example because it needs a disk that another node has mounted.
    NotTested(String),
}

/// The result of a readiness test.
pub type Readiness<T = ()> = Result<T, ReadinessError>;

/// The place of the fault that a failed test has found. An earlier variant says more about the tested node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TestFault {
    /// The tested node.
    Node,
    /// The tested node, the network, or the machine at its other end.
    Path,
    /// The way to the running service, which clients may have to take too.
    Service,
    /// The node's shared files, of which one is missing or older than the owner's.
    OlderFiles,
    /// The shared files of the node or of the owner.
    OtherFiles,
}

impl TestFault {
    /// Returns the fact under which a node publishes such a fault of a group.
    pub fn fact(self, group: &str) -> NodeFact<'_> {
        match self {
            TestFault::Node => NodeFact::Unready(group),
            TestFault::Path => NodeFact::PathFails(group),
            TestFault::Service => NodeFact::Unreachable(group),
            TestFault::OlderFiles => NodeFact::OlderFiles(group),
            TestFault::OtherFiles => NodeFact::OtherFiles(group),
        }
    }
}
