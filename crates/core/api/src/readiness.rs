//! The results of a node's readiness tests.

use crate::{AttributeScope, Status};
use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{Readiness, ReadinessError};
use serde::{Deserialize, Serialize};

/// The prefix of the attribute for a group whose readiness test is failing on the node. Its value is the reason.
pub const UNREADY_PREFIX: &str = "unready::";
/// The prefix of the permanent attribute for a resource whose last start on the node has failed. Its value is the reason.
pub const START_FAILED_PREFIX: &str = "start-failed::";

/// The results of testing whether one group would start on one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupReadiness {
    /// The id of the group.
    pub group: String,
    /// The time at which the group was last running on the node, in milliseconds since 1970; `None` if that is not recorded.
    pub last_ran_ms: Option<u64>,
    /// The tests, in the order in which the group starts.
    pub tests: Vec<ReadinessTest>,
}

/// One readiness test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReadinessTest {
    /// The resource, hook or `ready::` word.
    pub subject: String,
    /// The outcome.
    pub result: TestResult,
    /// The verified fact, or the reason why the test has not passed.
    pub text: String,
}

/// The outcome of a readiness test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TestResult {
    /// The test has found no fault.
    Passed,
    /// A start would fail.
    Failed,
    /// The test cannot tell.
    NotTested,
}

impl ReadinessTest {
    /// Creates a test from its outcome. A success describes what was verified.
    pub fn new(subject: &str, outcome: Readiness<&str>) -> ReadinessTest {
        let (result, text) = match outcome {
            Ok(text) => (TestResult::Passed, text.to_owned()),
            Err(ReadinessError::Failed(text)) => (TestResult::Failed, text),
            Err(ReadinessError::NotTested(text)) => (TestResult::NotTested, text),
        };
        ReadinessTest { subject: subject.to_owned(), result, text }
    }
}

impl GroupReadiness {
    /// Returns the reason of the first failed test.
    pub fn failure(&self) -> Option<&str> {
        self.tests.iter().find(|test| test.result == TestResult::Failed).map(|test| test.text.as_str())
    }
}

impl Status {
    /// Returns false if a readiness test is failing on a node, or if the last start of a resource there has failed.
    pub fn is_node_ready(&self, name: &str) -> bool {
        [UNREADY_PREFIX, START_FAILED_PREFIX]
            .iter()
            .all(|prefix| self.prefixed_attributes(name, prefix).next().is_none())
    }

    /// Returns the attributes of a node whose names begin with `prefix`, each as the rest of its name and its value.
    pub fn prefixed_attributes<'a>(
        &'a self,
        name: &'a str,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.attributes.iter().filter_map(move |attribute| match &attribute.of {
            AttributeScope::Run { node } | AttributeScope::Node { node } if node == name => {
                Some((attribute.name.strip_prefix(prefix)?, attribute.value.as_str()))
            }
            _ => None,
        })
    }
}
