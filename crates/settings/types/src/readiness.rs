//! The result of testing whether a resource would start on a node.

use alloc::string::String;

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
