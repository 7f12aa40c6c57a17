//! The results of a node's readiness tests.

use crate::{AttributeScope, AttributeView, Status};
use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::NodeFact;
use hearth_types::{Readiness, ReadinessError};
use serde::{Deserialize, Serialize};

/// The results of testing whether one group would start on one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupReadiness {
    /// The id of the group.
    pub group: String,
    /// When the group last ran there, in milliseconds since 1970.
    ///
    /// The value is `None` if that is not recorded.
    pub last_ran_ms: Option<u64>,
    /// The tests in start order.
    pub tests: Vec<ReadinessTest>,
}

/// One readiness test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReadinessTest {
    /// The subject of the test.
    ///
    /// The subject is a resource, a hook or a `ready::` word.
    pub subject: String,
    /// The result of the test.
    pub result: TestResult,
    /// The text of the result.
    ///
    /// The text states the verified fact, or the reason why the test has not passed.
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
        !self
            .node_facts(name)
            .any(|(fact, _)| fact.unready_group().is_some() || matches!(fact, NodeFact::StartFailed(_)))
    }

    /// Returns the facts that a node has published, each with its value.
    pub fn node_facts<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (NodeFact<'a>, &'a str)> {
        node_facts(&self.attributes, name)
    }
}

/// Returns the facts of the node `name` among `attributes`, each with its value.
pub fn node_facts<'a>(attributes: &'a [AttributeView], name: &'a str) -> impl Iterator<Item = (NodeFact<'a>, &'a str)> {
    attributes.iter().filter_map(move |attribute| match &attribute.of {
        AttributeScope::Run { node } | AttributeScope::Node { node } if node == name => {
            Some((NodeFact::parse(&attribute.name)?, attribute.value.as_str()))
        }
        _ => None,
    })
}
