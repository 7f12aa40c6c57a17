//! The parser for haresources, in which each logical line defines one group.

mod addresses;
mod addressing;
mod alias;
mod builtin;
mod check;
mod mistakes;
mod mounts;
mod native;
mod nodes;
mod observers;
mod ocf;
mod priorities;
pub(crate) mod replicated;
mod virtual_mac;

use crate::characters::{report_lookalikes, report_unreadable};
use crate::lex::{Word, line_and_column, lines, strip_comment, words};
use crate::report::{Report, closest_match, error, warning};
use crate::secret::contains_secret;
use crate::{Environment, Sources, quotes};
pub(crate) use addressing::anycast_id;
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
pub use builtin::{has_virtual_mac_script, is_built_in, is_site_script};
use core::cell::RefCell;
use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;
use hearth_model::MetaAttributes;
use hearth_types::replication::REPLICATED_AGENT;
use hearth_types::{
    AgentClass, GroupId, GroupSpec, MountPolicy, NodeName, OnStopFail, OpTimeouts, ResourceId, ResourceKind,
    ResourceSpec, ScriptName, VirtualMac,
};
pub use native::table::{AgentParameterInfo, Handling, REPLACED_AGENTS, ReplacedAgent};
pub(crate) use observers::GroupExtensions;
pub use observers::{is_plain_path, paths_of};
pub(crate) use ocf::OcfParam;

/// The nodes listed in ha.cf.
#[derive(Clone, Copy)]
pub(crate) struct NodeLists<'a> {
    pub(crate) all: &'a [NodeName],
    /// The nodes that run no resources.
    pub(crate) witnesses: &'a [NodeName],
}

/// The agents that the daemon implements itself.
const NATIVE_AGENTS: &[&str] = &["IPaddr", "IPaddr2", "IPv6addr", "Filesystem"];

/// The parts of a resource that depend on its agent.
struct ResourceDraft {
    class: AgentClass,
    agent: String,
    args: Vec<String>,
    kind: ResourceKind,
    exclusive_objects: BTreeSet<String>,
}

/// Builds resources from the words of a file, and reports diagnostics.
pub(crate) struct ResourceReader<'a> {
    text: &'a str,
    /// The configuration directory.
    directory: String,
    nodes: NodeLists<'a>,
    defaults: &'a ResourceDefaults,
    environment: &'a dyn Environment,
    /// True if the local node can run resources, so that missing scripts and devices are worth reporting.
    runs_resources: bool,
    pub(crate) report: &'a mut Report,
    /// The span at which each exclusive key was first used.
    exclusive_key_spans: BTreeMap<String, Range<usize>>,
    /// The number of times that each resource id has occurred so far.
    id_counts: BTreeMap<String, usize>,
    /// The policies that differ from the default, by mount point.
    mount_policies: &'a mut BTreeMap<String, MountPolicy>,
    /// The groups that have an alias, each with the alias and its span.
    aliases: Vec<(GroupId, String, Range<usize>)>,
    pub(crate) observers: GroupExtensions,
    virtual_macs: Vec<VirtualMac>,
    /// The key of each link-local address, by address and interface.
    link_local_keys: BTreeMap<(IpAddr, Option<String>), String>,
    /// The results of [`Environment::script`]. Each search probes many directories, and most lines repeat the same names.
    scripts: RefCell<BTreeMap<String, Option<(AgentClass, String)>>>,
}

/// Parses haresources, and returns its groups, their aliases, and their checks and hooks.
pub(crate) fn parse(
    sources: &Sources,
    nodes: NodeLists<'_>,
    defaults: &ResourceDefaults,
    environment: &dyn Environment,
    mount_policies: &mut BTreeMap<String, MountPolicy>,
    report: &mut Report,
) -> (Vec<GroupSpec>, BTreeMap<GroupId, String>, GroupExtensions) {
    let Some(text) = &sources.haresources else {
        if sources.crm.as_deref().is_some_and(crate::crm_definitions::has_resources) {
            return Default::default();
        }
        let title = format!("{} does not exist", sources.path("haresources"));
        report.push(
            error("missing-file", None, title)
                .help("write one line per group: NODE ADDRESS SCRIPT...; leave the file empty for no groups"),
        );
        return Default::default();
    };

    let text = &with_lowercase_keywords(text, environment);
    let mut reader = ResourceReader::new(text, sources, nodes, defaults, environment, mount_policies, report);
    let (mut groups, mut logical_line) = (Vec::new(), Vec::new());
    for (start, line) in lines(text) {
        let line = strip_comment(line).trim_end();
        let joined = line.strip_suffix('\\');
        logical_line.extend(words(joined.unwrap_or(line), start, false));
        if joined.is_none() {
            groups.extend(reader.parse_group(&logical_line));
            logical_line.clear();
        }
    }

    groups.extend(reader.parse_group(&logical_line));
    reader.check_aliases(&groups);
    (groups, reader.aliases.into_iter().map(|(group, name, _)| (group, name)).collect(), reader.observers)
}

/// The words that introduce something other than a script, as in `needs::`. A site's own script with such a name overrides it.
pub const KEYWORDS: [&str; 12] = [
    "assigned",
    "check",
    "files",
    "name",
    "needs",
    "nopreempt",
    "notify",
    "prefers",
    "priority",
    "probe",
    "ready",
    "weight",
];

/// Returns `text` with the keywords in lower case, because they become part of the names of resources and checks.
pub(crate) fn with_lowercase_keywords(text: &str, environment: &dyn Environment) -> String {
    let convert = |word: &str| {
        let (name, rest) = word.split_once("::")?;
        let keyword = KEYWORDS.iter().find(|keyword| keyword.eq_ignore_ascii_case(name) && **keyword != name)?;
        [name, keyword].iter().all(|name| environment.script(name).is_none()).then(|| format!("{keyword}::{rest}"))
    };
    text.split_inclusive(char::is_whitespace).map(|word| convert(word).unwrap_or_else(|| word.into())).collect()
}

fn looks_like_ipv4(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_digit()) && word.split('/').next().unwrap_or("").matches('.').count() == 3
}

impl<'a> ResourceReader<'a> {
    /// Creates a reader for `text`.
    pub(crate) fn new(
        text: &'a str,
        sources: &Sources,
        nodes: NodeLists<'a>,
        defaults: &'a ResourceDefaults,
        environment: &'a dyn Environment,
        mount_policies: &'a mut BTreeMap<String, MountPolicy>,
        report: &'a mut Report,
    ) -> ResourceReader<'a> {
        let (exclusive_key_spans, id_counts, aliases) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        let local = sources.nodeinfo.clone().unwrap_or_else(|| environment.host_name());
        let runs_resources = !nodes.witnesses.contains(&NodeName::new(local.trim()));
        let directory = sources.directory.clone();
        ResourceReader {
            text,
            directory,
            nodes,
            defaults,
            environment,
            runs_resources,
            report,
            exclusive_key_spans,
            id_counts,
            mount_policies,
            aliases,
            observers: GroupExtensions::default(),
            virtual_macs: Vec::new(),
            link_local_keys: BTreeMap::new(),
            scripts: RefCell::default(),
        }
    }

    /// Returns the class and the path of the script with this name.
    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        self.scripts.borrow_mut().entry(name.into()).or_insert_with(|| self.environment.script(name)).clone()
    }

    fn parse_group(&mut self, line: &[Word<'_>]) -> Option<GroupSpec> {
        let (first, rest) = line.split_first()?;
        if report_unreadable(line, self.report) {
            return None;
        }

        // Script arguments may contain any character, so only the agent names are checked.
        let agents: Vec<Word<'_>> = line
            .iter()
            .map(|word| {
                let text = word.text.split("::").next().unwrap_or("");
                Word { text, span: word.span.start..word.span.start + text.len() }
            })
            .collect();
        if report_lookalikes(&agents, self.report) {
            return None;
        }

        if self.is_anycast(first) {
            self.add_anycast(first, rest);
            return None;
        }

        let preferred_nodes = self.parse_preferred_nodes(first)?;
        let (aliases, rest): (Vec<Word<'_>>, Vec<Word<'_>>) =
            rest.iter().cloned().partition(|word| self.is_alias(word));
        let (observers, rest): (Vec<Word<'_>>, Vec<Word<'_>>) =
            rest.into_iter().partition(|word| self.is_check_or_hook(word));
        let (addressing, rest): (Vec<Word<'_>>, Vec<Word<'_>>) =
            rest.into_iter().partition(|word| self.is_addressing(word));

        let mut resources = Vec::from_iter(rest.is_empty().then(|| self.placeholder_resource(&observers)).flatten());
        // Remember the position of each address, because an `assigned::` token applies to the address before it.
        let mut addresses = Vec::new();
        if rest.is_empty() && resources.is_empty() {
            self.report.push(
                error("empty-value", first.span.clone(), format!("`{}` is not followed by any resources", first.text))
                    .label("no resource")
                    .help("add resources, such as an address or a script, or remove the line"),
            );
        }

        for word in &rest {
            let first_new = self.report.diagnostics.len();
            let resource = self.parse_resource(word);
            addresses.extend(
                resource.iter().filter_map(|spec| Some((word.span.start, spec.id.clone(), spec.address()?.clone()))),
            );
            resources.extend(resource);
            // The remaining words were probably meant as part of this resource, so skip them.
            let is_fragment =
                |diagnostic: &crate::Diagnostic| diagnostic.code == "no-resource" || NATIVE_AGENTS.contains(&word.text);
            if self.report.diagnostics[first_new..].iter().any(is_fragment) {
                return None;
            }
        }

        let id = GroupId::from(resources.first()?.id.as_str());
        self.require_resource_before_check(&rest, &resources)?;
        self.add_alias(&id, &aliases);
        self.add_checks_and_hooks(&id, &observers);
        self.add_priorities(&id, &preferred_nodes, &observers);
        self.add_addressing(&id, &addressing, &addresses);
        // Built-in virtual servers start first. A connection that reaches the address before its virtual server exists
        // would be refused.
        resources.sort_by_key(|resource| !self.runs_built_in(&resource.agent, &resource.args));
        Some(GroupSpec { id, preferred_nodes, resources })
    }

    fn warn_about_secret(&mut self, word: &Word<'_>) {
        if contains_secret(word.text) {
            let diagnostic = warning("secret-in-name", word.span.clone(), "haresources CONTAINS A PASSWORD");
            let diagnostic = diagnostic.label("visible to anyone who can read this file or the process list");
            self.report.push(
                diagnostic.help("write it into a file of mode 600 that the script or mount reads: credentials=FILE"),
            );
        }
    }

    fn parse_resource(&mut self, word: &Word<'_>) -> Option<ResourceSpec> {
        self.check_quotes(word)?;
        self.warn_about_secret(word);
        let (agent, rest) = if looks_like_ipv4(word.text) {
            ("IPaddr", word.text)
        } else {
            word.text.split_once("::").unwrap_or((word.text, ""))
        };

        if self.is_check(agent) {
            return self.build_check(word);
        }
        let params =
            if agent.starts_with("ocf:") { ocf::split_params(rest, word.span.end - rest.len()) } else { Vec::new() };
        self.build_resource(word, agent, rest, &params, None)
    }

    /// Builds a resource, or returns `None` after reporting an error. `word` is its name, `rest` holds its positional
    /// arguments, `params` the parameters of an OCF agent, and `clone` the meta attributes of the clone around it.
    pub(crate) fn build_resource(
        &mut self,
        word: &Word<'_>,
        agent: &str,
        rest: &str,
        params: &[OcfParam],
        clone: Option<&MetaAttributes>,
    ) -> Option<ResourceSpec> {
        let ResourceDraft { class, agent, args, kind, exclusive_objects } = match (ReplacedAgent::find(agent), agent) {
            (Some(replaced), _) => self.build_replaced_agent(replaced, word, params, clone)?,
            (None, "IPaddr" | "IPaddr2" | "IPv6addr") => self.build_address(word, agent, rest)?,
            (None, "Filesystem") => self.build_filesystem(word, rest)?,
            (None, REPLICATED_AGENT) if rest.starts_with("postgresql::") || self.script(agent).is_none() => {
                self.build_replicated(word, rest)?
            }
            (None, _) if params.is_empty() && !rest.is_empty() => {
                self.script_draft(word, agent, rest.split("::").map(str::to_owned).collect())?
            }
            (None, _) => self.script_draft(word, agent, params.iter().map(|param| param.text.clone()).collect())?,
        };

        self.register_exclusive_keys(&exclusive_objects, word);
        Some(ResourceSpec {
            id: self.unique_id(word.text),
            class,
            agent,
            args,
            kind,
            exclusive_objects,
            timeouts: self.defaults.timeouts,
            monitor: self.defaults.monitor,
            on_stop_fail: OnStopFail::Block,
            probe_before_add: self.defaults.wire_check,
            is_declared_data: false,
        })
    }

    /// Reports quotes, which haresources does not support. Returns `None` if the resource is rejected.
    ///
    /// A native agent would treat quotes as part of a device name, which is an error. A script just receives them.
    fn check_quotes(&mut self, word: &Word<'_>) -> Option<()> {
        let parts = || word.text.split("::");
        if !parts().any(|part| quotes::strip_quotes(part).is_some()) {
            return Some(());
        }

        let is_native =
            parts().next().is_some_and(|agent| NATIVE_AGENTS.contains(&quotes::strip_quotes(agent).unwrap_or(agent)));
        let (code, span) = ("quoted", word.span.clone());
        let unquoted = parts().map(|part| quotes::strip_quotes(part).unwrap_or(part)).collect::<Vec<_>>().join("::");
        if is_native {
            let diagnostic = error(code, span, "resources must not be quoted").help(format!("write: {unquoted}"));
            self.report.push(diagnostic.fix(unquoted));
            return None;
        }

        let diagnostic = warning(code, span, "the quotes are passed to the script as part of its arguments");
        self.report.push(diagnostic.help(format!("write: {unquoted}")).fix(unquoted));
        Some(())
    }

    /// Returns true if the daemon itself implements this script resource.
    fn runs_built_in(&self, agent: &str, args: &[String]) -> bool {
        let argument = args.first().map(String::as_str);
        is_built_in(agent) && !is_site_script(agent, argument, &self.directory, self.environment)
    }

    fn script_draft(&mut self, word: &Word<'_>, agent: &str, args: Vec<String>) -> Option<ResourceDraft> {
        if agent == VirtualMac::AGENT && !has_virtual_mac_script(self.environment) {
            return self.build_virtual_mac(word, args);
        }

        let class = match self.script(agent) {
            _ if self.runs_built_in(agent, &args) => AgentClass::Heartbeat,
            Some((class, _)) => class,
            None => self.handle_missing_script(word, agent)?,
        };

        let mut exclusive_objects = BTreeSet::new();
        // These agents only send notifications, or change nothing outside their node. They get no exclusive key,
        // because two instances do not conflict.
        if !matches!(agent, "MailTo" | "AudibleAlarm" | "Delay" | "IProute" | "IPrule" | "VirtualMAC") {
            exclusive_objects.insert(format!("script:{}", word.text));
        }
        Some(ResourceDraft { class, agent: agent.to_owned(), args, kind: ResourceKind::Script, exclusive_objects })
    }

    /// Reports a script that is missing on this node. Other nodes may have it and run the group. Returns `None` if no
    /// node can have it.
    fn handle_missing_script(&mut self, word: &Word<'_>, agent: &str) -> Option<AgentClass> {
        let span = subspan(word, word.text.find(agent).filter(|at| *at == 0), agent);
        let exists = |name: &str| self.script(name).is_some();
        if let Some((title, help)) = crate::other_syntax::explain_other_agent_syntax(agent, exists) {
            if ScriptName::parse(agent) == ScriptName::Plain(agent) {
                self.report.push(error("foreign-resource", span, title).help(help));
                return None;
            }
            if self.runs_resources {
                let diagnostic = warning("unknown-script", span, title).label("this node cannot run the group");
                // Compare only the agent types of the same provider, because the common prefix makes all its full names
                // similar.
                let (provider, _) = agent.rsplit_once(':').unwrap_or_default();
                let names = self.environment.scripts();
                let same_provider =
                    names.iter().filter_map(|name| name.rsplit_once(':').filter(|name| name.0 == provider));
                let native = NATIVE_AGENTS.iter().copied().filter(|_| provider == "ocf:heartbeat");
                let kinds = same_provider.map(|(_, kind)| kind).chain(native);
                let suggestion = closest_match(agent.rsplit(':').next().unwrap_or(agent), kinds);
                let suggestion = suggestion.map(|kind| format!("{provider}:{kind}"));
                self.report.push(diagnostic.help(help).suggest_closest(agent, suggestion.iter().map(String::as_str)));
            }
            return Some(AgentClass::Heartbeat);
        }

        let (before, after) = agent.split_once([':', '=']).unwrap_or((agent, ""));
        let is_keyword = KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(before));
        if !after.is_empty() && (NATIVE_AGENTS.contains(&before) || is_keyword || exists(before)) {
            let title = format!("`{before}` must be separated from its arguments by `::`");
            let fix = if is_keyword { format!("{before}::{after}") } else { agent.replace(['=', ':'], "::") };
            self.report.push(error("one-colon", span, title).help(format!("write: {fix}")).fix(fix));
            return None;
        }

        let is_node = self.nodes.all.contains(&NodeName::new(agent));
        if let Some(diagnostic) = mistakes::explain_non_resource(word, agent, is_node, self.environment) {
            self.report.push(diagnostic);
            return None;
        }

        let names = self.environment.scripts();
        let agent_names = || NATIVE_AGENTS.iter().copied().chain(names.iter().map(String::as_str));
        // The name is certainly a typo if it resembles a native agent, or differs from a local script only in case.
        let is_certain_typo = |name: &&str| NATIVE_AGENTS.contains(name) || name.eq_ignore_ascii_case(agent);
        let title = format!("there is no executable script `{agent}` in resource.d or init.d");
        let help = format!("put it into resource.d; if it is there: chmod +x resource.d/{agent}");
        if closest_match(agent, agent_names()).filter(is_certain_typo).is_some() {
            self.report.push(error("unknown-script", span, title).help(help).suggest_closest(agent, agent_names()));
            return None;
        }
        if self.runs_resources && !self.report.count_if_suppressed("unknown-script") {
            let diagnostic = warning("unknown-script", span, title).label("this node cannot run the group");
            self.report.push(diagnostic.help(help).suggest_closest(agent, agent_names()));
        }
        Some(AgentClass::Heartbeat)
    }

    /// Registers the exclusive keys of a resource, and reports any that is already in use (R-TAKE-9).
    fn register_exclusive_keys(&mut self, owns: &BTreeSet<String>, word: &Word<'_>) {
        for key in owns {
            match self.exclusive_key_spans.get(key) {
                Some(_) if self.report.count_if_suppressed("owned-twice") => return,
                Some(first) => {
                    let (line, column) = line_and_column(self.text, first.start);
                    let (kind, name) = key.split_once(':').unwrap_or(("resource", key));
                    let diagnostic =
                        error("owned-twice", word.span.clone(), format!("the {kind} `{name}` is listed twice"));
                    self.report.push(
                        diagnostic
                            .label(format!("the first is on line {line}, column {column}"))
                            .help("it can belong to only one group: remove one of the two"),
                    );
                    return;
                }
                None => {
                    self.exclusive_key_spans.insert(key.clone(), word.span.clone());
                }
            }
        }
    }

    /// Returns `text` as a resource id, with a suffix such as `#2` if that id is already in use.
    fn unique_id(&mut self, text: &str) -> ResourceId {
        let mut id = text.to_owned();
        while self.id_counts.contains_key(&id) {
            let count = self.id_counts.entry(text.to_owned()).or_default();
            *count += 1;
            id = format!("{text}#{count}");
        }
        self.id_counts.insert(id.clone(), 1);
        ResourceId::from(id)
    }
}

/// Returns the span of `part` at offset `at` within `word`, or the span of the whole word if `at` is `None`.
fn subspan(word: &Word<'_>, at: Option<usize>, part: &str) -> Range<usize> {
    match at {
        Some(at) => word.span.start + at..word.span.start + at + part.len(),
        None => word.span.clone(),
    }
}

/// The defaults that ha.cf sets for all resources.
pub(crate) struct ResourceDefaults {
    pub(crate) timeouts: OpTimeouts,
    pub(crate) monitor: Option<Duration>,
    pub(crate) wire_check: bool,
}
