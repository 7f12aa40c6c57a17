//! Runs `ocf:heartbeat:IPaddr2` and its relatives natively where [`table`] allows it, and reports what has no effect.

mod clones;
pub(crate) mod table;
mod values;

use super::ocf::OcfParam;
use super::{ResourceDraft, ResourceReader};
use crate::lex::Word;
use crate::report::{closest_match, warning};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use hearth_model::MetaAttributes;
use table::{Handling, ReplacedAgent};

/// One resource in a file whose OCF agent Hearth can replace with a native implementation.
struct AgentUsage<'a> {
    agent: &'static ReplacedAgent,
    /// The resource's name.
    word: &'a Word<'a>,
    params: &'a [OcfParam],
}

impl<'a> AgentUsage<'a> {
    /// Returns the last value of a parameter. A missing parameter is empty and located at the resource's name.
    fn value(&self, name: &str) -> Word<'a> {
        let found = self.params.iter().rfind(|param| param.name() == name);
        found.map_or(Word { text: "", span: self.word.span.clone() }, OcfParam::value)
    }

    /// Returns the value of the parameter that names the address or device.
    fn address_or_device(&self) -> Word<'a> {
        self.value(self.agent.parameters[0].name)
    }

    fn is_filesystem(&self) -> bool {
        self.agent.name == "Filesystem"
    }
}

impl ResourceReader<'_> {
    /// Builds a resource whose OCF agent has a native replacement. The native agent is used if the parameters allow
    /// that. `clone` holds the meta attributes of the enclosing clone. Returns `None` after reporting an error.
    pub(super) fn build_replaced_agent(
        &mut self,
        agent: &'static ReplacedAgent,
        word: &Word<'_>,
        params: &[OcfParam],
        clone: Option<&MetaAttributes>,
    ) -> Option<ResourceDraft> {
        let usage = AgentUsage { agent, word, params };
        self.check_clone(&usage, clone)?;
        self.warn_about_repeats(&usage);

        if let Some(cause) = params
            .iter()
            .filter(|param| !param.name().is_empty())
            .find(|param| agent.needs_real_agent(param.name(), param.value().text))
        {
            return self.build_external_agent(&usage, cause);
        }

        params.iter().for_each(|param| self.warn_if_ineffective(agent, param));
        if usage.is_filesystem() { self.native_filesystem(&usage) } else { self.native_address(&usage) }
    }

    fn build_external_agent(&mut self, usage: &AgentUsage<'_>, cause: &OcfParam) -> Option<ResourceDraft> {
        let (agent, name) = (format!("ocf:heartbeat:{}", usage.agent.name), cause.name());
        let title = format!("`{name}` makes the real agent {agent} run instead of the native one");
        let label = match usage.is_filesystem() {
            true => "without fencing, a failover will not wait until the old node is silent",
            false => "no address gate, lease or wire check: two nodes may have the address after a failure",
        };
        let help = match (name, usage.agent.parameter(name)) {
            ("netmask", Some(_)) => "write `cidr_netmask` instead".into(),
            (_, Some(_)) => format!("remove `{name}` if you can do without it"),
            (_, None) => suggest_parameter(usage.agent, name),
        };
        self.report.push(warning("native-as-script", cause.span.clone(), title).label(label).help(help));

        // Register the exclusive keys only to detect a second use of the address or device in the file. Adding them to
        // the resource would change its digest.
        if usage.value("network_namespace").text.is_empty() {
            self.register_exclusive_keys(&values::exclusive_keys(usage), usage.word);
        }

        let args = usage.params.iter().map(|param| param.text.clone()).collect();
        self.script_draft(usage.word, &agent, args)
    }

    fn warn_about_repeats(&mut self, usage: &AgentUsage<'_>) {
        let mut seen = BTreeSet::new();
        for param in usage.params.iter().rev().filter(|param| !seen.insert(param.name())) {
            let title = format!("`{}` is set more than once; only the last value counts", param.name());
            self.report.push(warning("ignored-parameter", param.span.clone(), title).help("remove this one"));
        }
    }

    fn warn_if_ineffective(&mut self, agent: &ReplacedAgent, param: &OcfParam) {
        let (name, is_empty) = (param.name(), param.value().text.is_empty());
        let (title, help): (String, String) = match agent
            .parameter(name)
            .map(|parameter| (parameter.handling, parameter.detail))
        {
            None if name.is_empty() => ("this is not a parameter and has no effect".into(), "write NAME=VALUE".into()),
            None => (
                format!("{} has no parameter `{name}`, so it has no effect", agent.name),
                suggest_parameter(agent, name),
            ),
            Some((Handling::Ignored, detail)) if !is_empty => {
                (format!("`{name}` has no effect: {detail}"), "remove it".into())
            }
            Some((Handling::RealAgent, _)) if !is_empty => (
                format!("`{name}={}` has no effect: the native agent treats this value as unset", param.value().text),
                "remove it".into(),
            ),
            Some(_) => return,
        };
        self.report.push(warning("ignored-parameter", param.span.clone(), title).help(help));
    }
}

fn suggest_parameter(agent: &ReplacedAgent, name: &str) -> String {
    match closest_match(name, agent.parameters.iter().map(|parameter| parameter.name)) {
        Some(suggestion) => format!("did you mean `{suggestion}`?"),
        None => format!("remove it; hearth-native-agents(7) lists the parameters of {}", agent.name),
    }
}
