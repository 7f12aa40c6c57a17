//! Parses `check::TEST` at the end of a line, which monitors whether the group's service responds.

use super::ResourceReader;
use crate::lex::Word;
use crate::report::error;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::ToString;
use core::time::Duration;
use hearth_types::resource::check::{CHECK_KEYWORD, HealthCheck};
use hearth_types::{AgentClass, OnStopFail, ResourceKind, ResourceSpec};

/// The interval of a check if ha.cf has `monitor off`. A check that is not monitored would do nothing.
const FALLBACK_INTERVAL: Duration = Duration::from_secs(10);

impl ResourceReader<'_> {
    /// Returns true if `agent` is the built-in check. A site's own script with that name takes precedence.
    pub(super) fn is_check(&self, agent: &str) -> bool {
        agent == CHECK_KEYWORD && self.script(CHECK_KEYWORD).is_none()
    }

    pub(crate) fn build_check(&mut self, word: &Word<'_>) -> Option<ResourceSpec> {
        let args = HealthCheck::parse_arguments(word.text);
        match HealthCheck::parse(&args) {
            Err((reason, help)) => {
                self.report
                    .push(error("bad-check", word.span.clone(), format!("`{}`: {reason}", word.text)).help(help));
                return None;
            }
            Ok(HealthCheck::Command { program, .. }) => self.warn_about_missing_program(word, program),
            Ok(_) => {}
        }

        Some(ResourceSpec {
            id: self.unique_id(word.text),
            class: AgentClass::Heartbeat,
            agent: CHECK_KEYWORD.to_string(),
            args,
            kind: ResourceKind::Script,
            // Any number of groups may run the same check.
            exclusive_objects: BTreeSet::new(),
            timeouts: self.defaults.timeouts,
            monitor: Some(self.defaults.monitor.unwrap_or(FALLBACK_INTERVAL)),
            on_stop_fail: OnStopFail::Ignore,
            probe_before_add: self.defaults.wire_check,
            is_declared_data: false,
        })
    }

    /// Rejects a line that begins with a check, because a check tests the resources before it.
    pub(super) fn require_resource_before_check(
        &mut self,
        words: &[Word<'_>],
        resources: &[ResourceSpec],
    ) -> Option<()> {
        let (Some(first), Some(spec)) = (words.first(), resources.first()) else { return Some(()) };
        if !spec.is_check() || spec.id.as_str() != first.text {
            return Some(());
        }

        let title = "there is no resource before this check on its line";
        let diagnostic = error("bad-check", first.span.clone(), title).label("has nothing to check");
        self.report.push(diagnostic.help("write it after the service that it checks"));
        None
    }
}
