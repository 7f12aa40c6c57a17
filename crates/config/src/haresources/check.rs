//! `check::WHAT` at the end of a line: asks whether the group answers.

use super::Reader;
use crate::lex::Word;
use crate::report::error;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::ToString;
use core::time::Duration;
use hearth_types::resource::check::{CHECK, Check};
use hearth_types::{AgentClass, OnStopFail, ResourceKind, ResourceSpec};

/// How often it is asked where ha.cf has `monitor off`: without that it would do nothing.
const PERIOD: Duration = Duration::from_secs(10);

impl Reader<'_> {
    /// Whether a word is a check, and no script that people have called so.
    pub(super) fn is_check(&self, agent: &str) -> bool {
        agent == CHECK && self.environment.script(CHECK).is_none()
    }

    pub(crate) fn check(&mut self, word: &Word<'_>) -> Option<ResourceSpec> {
        let args = Check::arguments(word.text);
        match Check::of(&args) {
            Err((why, help)) => {
                self.report.push(error("bad-check", word.span.clone(), format!("`{}`: {why}", word.text)).help(help));
                return None;
            }
            Ok(Check::Command { program, .. }) => self.warn_of_missing_program(word, program),
            Ok(_) => {}
        }
        Some(ResourceSpec {
            id: self.unique(word.text),
            class: AgentClass::Heartbeat,
            agent: CHECK.to_string(),
            args,
            kind: ResourceKind::Script,
            // Any number of groups may ask the same.
            owns: BTreeSet::new(),
            timeouts: self.defaults.timeouts,
            monitor: Some(self.defaults.monitor.unwrap_or(PERIOD)),
            on_stop_fail: OnStopFail::Ignore,
            wire_check: self.defaults.wire_check,
        })
    }

    /// A check says something of what stands in front of it.
    pub(super) fn checks_something(&mut self, words: &[Word<'_>], resources: &[ResourceSpec]) -> Option<()> {
        let (Some(first), Some(spec)) = (words.first(), resources.first()) else { return Some(()) };
        if !spec.is_check() || spec.id.as_str() != first.text {
            return Some(());
        }
        let title = "there is no resource before this check on its line";
        let wrong = error("bad-check", first.span.clone(), title).label("has nothing to check");
        self.report.push(wrong.help("write it after the service that it checks"));
        None
    }
}
