//! haresources: one logical line is one group.

mod addresses;
mod addressing;
mod alias;
mod builtin;
mod check;
mod mounts;
mod native;
mod observers;
mod ocf;
mod strange;
mod virtual_mac;

use crate::letters::{lookalike, unreadable};
use crate::lex::{Word, lines, place, uncommented, words};
use crate::report::{Report, error, nearest, warning};
use crate::secret::holds_secret;
use crate::{Environment, Sources, quotes};
pub(crate) use addresses::interface_missing;
pub(crate) use addressing::anycast_id;
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
pub use builtin::{has_virtual_mac_script, is_built_in, is_site_script};
use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;
use hearth_model::Meta;
use hearth_types::{
    AgentClass, GroupId, GroupSpec, MountPolicy, NodeName, OnStopFail, OpTimeouts, ResourceId, ResourceKind,
    ResourceSpec, ScriptName, VirtualMac,
};
pub use native::table::{Handling, Parameter, REPLACED_AGENTS, ReplacedAgent};
pub(crate) use observers::Observers;
pub(crate) use ocf::Param;

/// What ha.cf says about every resource.
pub(crate) struct Defaults {
    pub(crate) timeouts: OpTimeouts,
    pub(crate) monitor: Option<Duration>,
    pub(crate) wire_check: bool,
}

/// Nodes of ha.cf.
#[derive(Clone, Copy)]
pub(crate) struct Nodes<'a> {
    pub(crate) all: &'a [NodeName],
    /// Those that run nothing.
    pub(crate) witnesses: &'a [NodeName],
}

/// Agents of the daemon itself.
const NATIVE: &[&str] = &["IPaddr", "IPaddr2", "IPv6addr", "Filesystem"];

/// The parts of a resource that depend on its agent.
struct Draft {
    class: AgentClass,
    agent: String,
    args: Vec<String>,
    kind: ResourceKind,
    owns: BTreeSet<String>,
}

/// Makes resources of words, and complains.
pub(crate) struct Reader<'a> {
    text: &'a str,
    /// The configuration directory.
    directory: String,
    nodes: Nodes<'a>,
    defaults: &'a Defaults,
    environment: &'a dyn Environment,
    /// This machine runs something: what it lacks is worth a word.
    is_able: bool,
    pub(crate) report: &'a mut Report,
    owners: BTreeMap<String, Range<usize>>,
    /// How often each text stood so far.
    ids: BTreeMap<String, usize>,
    /// The policies that differ from the default, by mount point.
    mount_policies: &'a mut BTreeMap<String, MountPolicy>,
    /// The groups that have an alias, each with it and its location.
    aliases: Vec<(GroupId, String, Range<usize>)>,
    pub(crate) observers: Observers,
    virtual_macs: Vec<VirtualMac>,
    /// The key of each link-local address, by address and interface.
    link_local_keys: BTreeMap<(IpAddr, Option<String>), String>,
}

/// Reads the file, and returns its groups, their aliases, and their checks and hooks.
pub(crate) fn parse(
    sources: &Sources,
    nodes: Nodes<'_>,
    defaults: &Defaults,
    environment: &dyn Environment,
    mount_policies: &mut BTreeMap<String, MountPolicy>,
    report: &mut Report,
) -> (Vec<GroupSpec>, BTreeMap<GroupId, String>, Observers) {
    let Some(text) = &sources.haresources else {
        if sources.crm.as_deref().is_some_and(crate::crm::runs_something) {
            return Default::default();
        }
        let title = format!("{} does not exist", sources.path("haresources"));
        report.push(
            error("missing-file", None, title)
                .help("write one line per group: NODE ADDRESS SCRIPT...; leave the file empty for no groups"),
        );
        return Default::default();
    };
    let mut reader = Reader::new(text, sources, nodes, defaults, environment, mount_policies, report);
    let (mut groups, mut logical) = (Vec::new(), Vec::new());
    for (start, line) in lines(text) {
        let line = uncommented(line).trim_end();
        let joined = line.strip_suffix('\\');
        logical.extend(words(joined.unwrap_or(line), start, false));
        if joined.is_none() {
            groups.extend(reader.group(&logical));
            logical.clear();
        }
    }
    groups.extend(reader.group(&logical));
    reader.check_aliases(&groups);
    (groups, reader.aliases.into_iter().map(|(group, name, _)| (group, name)).collect(), reader.observers)
}

fn is_ipv4ish(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_digit()) && word.split('/').next().unwrap_or("").matches('.').count() == 3
}

impl<'a> Reader<'a> {
    /// For that text, of which nothing was read yet.
    pub(crate) fn new(
        text: &'a str,
        sources: &Sources,
        nodes: Nodes<'a>,
        defaults: &'a Defaults,
        environment: &'a dyn Environment,
        mount_policies: &'a mut BTreeMap<String, MountPolicy>,
        report: &'a mut Report,
    ) -> Reader<'a> {
        let (owners, ids, aliases) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        let local = sources.nodeinfo.clone().unwrap_or_else(|| environment.host_name());
        let is_able = !nodes.witnesses.contains(&NodeName::new(local.trim()));
        let directory = sources.directory.clone();
        Reader {
            text,
            directory,
            nodes,
            defaults,
            environment,
            is_able,
            report,
            owners,
            ids,
            mount_policies,
            aliases,
            observers: Observers::default(),
            virtual_macs: Vec::new(),
            link_local_keys: BTreeMap::new(),
        }
    }

    fn group(&mut self, line: &[Word<'_>]) -> Option<GroupSpec> {
        let (first, rest) = line.split_first()?;
        if unreadable(line, self.report) {
            return None;
        }
        // What scripts are told may have any letter.
        let agents: Vec<Word<'_>> = line
            .iter()
            .map(|word| {
                let text = word.text.split("::").next().unwrap_or("");
                Word { text, span: word.span.start..word.span.start + text.len() }
            })
            .collect();
        if lookalike(&agents, self.report) {
            return None;
        }
        if self.is_anycast(first) {
            self.add_anycast(first, rest);
            return None;
        }
        let preferred = self.preferred(first)?;
        let (aliases, rest): (Vec<Word<'_>>, Vec<Word<'_>>) =
            rest.iter().cloned().partition(|word| self.is_alias(word));
        let (observers, rest): (Vec<Word<'_>>, Vec<Word<'_>>) =
            rest.into_iter().partition(|word| self.is_observer(word));
        let (addressing, rest): (Vec<Word<'_>>, Vec<Word<'_>>) =
            rest.into_iter().partition(|word| self.is_addressing(word));
        let mut resources = Vec::from_iter(rest.is_empty().then(|| self.placeholder(&observers)).flatten());
        // The word of each address, for the `assigned::` that follows it.
        let mut addresses = Vec::new();
        if rest.is_empty() && resources.is_empty() {
            self.report.push(
                error("empty-value", first.span.clone(), format!("`{}` is not followed by any resources", first.text))
                    .label("no resource")
                    .help("add resources, such as an address or a script, or remove the line"),
            );
        }
        for word in &rest {
            let before = self.report.complaints.len();
            let resource = self.resource(word);
            addresses
                .extend(resource.iter().filter_map(|it| Some((word.span.start, it.id.clone(), it.address()?.clone()))));
            resources.extend(resource);
            // What follows was meant as a part of it.
            let is_torn = |one: &crate::Complaint| one.code == "no-resource" || NATIVE.contains(&word.text);
            if self.report.complaints[before..].iter().any(is_torn) {
                return None;
            }
        }
        let id = GroupId::from(resources.first()?.id.as_str());
        self.checks_something(&rest, &resources)?;
        self.add_alias(&id, &aliases);
        self.add_observers(&id, &observers);
        self.add_addressing(&id, &addressing, &addresses);
        // A connection whose packet finds the address and no virtual server is refused, and lost.
        resources.sort_by_key(|resource| !self.runs_built_in(&resource.agent, &resource.args));
        Some(GroupSpec { id, preferred, resources })
    }

    fn preferred(&mut self, first: &Word<'_>) -> Option<Vec<NodeName>> {
        let (mut preferred, mut nobody) = (Vec::new(), None);
        let mut at = first.span.start;
        for part in first.text.split(',') {
            let span = at..at + part.len();
            at = span.end + 1;
            if part.is_empty() {
                let wrong = error("empty-name", first.span.clone(), format!("`{}` has an empty name", first.text));
                let names: Vec<&str> = first.text.split(',').filter(|name| !name.is_empty()).collect();
                self.report.push(wrong.help("separate nodes with one comma and no space").fix(names.join(",")));
                return None;
            }
            let node = NodeName::new(part);
            if node.is_nobody() && !self.nodes.all.contains(&node) {
                nobody = Some(node);
                continue;
            }
            // Without any node in ha.cf that could run something, that is what is said, once.
            if self.nodes.witnesses.contains(&node) && self.nodes.witnesses.len() < self.nodes.all.len() {
                let wrong = error("witness-preferred", span, format!("`{part}` is a witness and cannot run resources"));
                let able = self.nodes.all.iter().filter(|node| !self.nodes.witnesses.contains(node));
                let able = able.map(|node| node.as_str()).collect::<Vec<_>>().join(", ");
                self.report.push(wrong.label("votes only").help(format!("name one of: {able}")));
                return None;
            }
            let unknowable = self.nodes.all.is_empty() && !is_ipv4ish(part) && !part.contains("::");
            if unknowable || self.nodes.all.contains(&node) {
                preferred.push(node);
                continue;
            }
            if self.report.counts("unknown-node") || self.report.counts("node-missing") {
                return None;
            }
            let glued = self.nodes.all.iter().find(|n| {
                part.to_lowercase().starts_with(n.as_str()) && part.get(n.as_str().len()..).is_some_and(is_ipv4ish)
            });
            let known = self.nodes.all.iter().map(|n| n.as_str()).collect::<Vec<_>>().join(", ");
            self.report.push(match glued {
                Some(node) => error("glued-node", span, "the node and the address are written as one word")
                    .label("a space is missing")
                    .help(format!("add a space after `{node}`"))
                    .fix(format!("{node} {}", part.get(node.as_str().len()..).unwrap_or(""))),
                None if is_ipv4ish(part) || part.contains("::") || self.environment.script(part).is_some() => {
                    error("node-missing", span, format!("the line begins with the resource `{part}`, not with a node"))
                        .label("expected a node here")
                        .help(format!(
                            "nodes in ha.cf: {known}; to continue the previous line, end that line with `\\`"
                        ))
                }
                None => self.unknown_node(part, span, &known),
            });
            return None;
        }
        if preferred.is_empty() {
            let wrong = error("nobody-alone", first.span.clone(), "no node is allowed to run this group");
            self.report.push(wrong.help("list the nodes that may run it first: alpha,beta,nobody; or remove the line"));
            return None;
        }
        preferred.extend(nobody);
        Some(preferred)
    }

    fn warn_of_secret(&mut self, word: &Word<'_>) {
        if holds_secret(word.text) {
            let told = warning("secret-in-name", word.span.clone(), "haresources CONTAINS A PASSWORD");
            let told = told.label("visible to anyone who can read this file or the process list");
            self.report
                .push(told.help("write it into a file of mode 600 that the script or mount reads: credentials=FILE"));
        }
    }

    fn resource(&mut self, word: &Word<'_>) -> Option<ResourceSpec> {
        self.quoted(word)?;
        self.warn_of_secret(word);
        let (agent, rest) = if is_ipv4ish(word.text) {
            ("IPaddr", word.text)
        } else {
            word.text.split_once("::").unwrap_or((word.text, ""))
        };
        if self.is_check(agent) {
            return self.check(word);
        }
        let params = if agent.starts_with("ocf:") { ocf::params(rest, word.span.end - rest.len()) } else { Vec::new() };
        self.build(word, agent, rest, &params, None)
    }

    /// Builds a resource, or returns `None` after reporting an error. `word` is its name, `rest` holds its positional
    /// arguments, `params` the parameters of an OCF agent, and `clone` the meta attributes of the clone around it.
    pub(crate) fn build(
        &mut self,
        word: &Word<'_>,
        agent: &str,
        rest: &str,
        params: &[Param],
        clone: Option<&Meta>,
    ) -> Option<ResourceSpec> {
        let Draft { class, agent, args, kind, owns } = match (ReplacedAgent::find(agent), agent) {
            (Some(replaced), _) => self.replaced(replaced, word, params, clone)?,
            (None, "IPaddr" | "IPaddr2" | "IPv6addr") => self.address(word, agent, rest)?,
            (None, "Filesystem") => self.filesystem(word, rest)?,
            (None, _) if params.is_empty() && !rest.is_empty() => {
                self.script_draft(word, agent, rest.split("::").map(str::to_owned).collect())?
            }
            (None, _) => self.script_draft(word, agent, params.iter().map(|param| param.text.clone()).collect())?,
        };
        self.claim(&owns, word);
        Some(ResourceSpec {
            id: self.unique(word.text),
            class,
            agent,
            args,
            kind,
            owns,
            timeouts: self.defaults.timeouts,
            monitor: self.defaults.monitor,
            on_stop_fail: OnStopFail::Block,
            wire_check: self.defaults.wire_check,
        })
    }

    fn unknown_node(&self, part: &str, span: Range<usize>, known: &str) -> crate::Complaint {
        let wrong = error("unknown-node", span, format!("`{part}` is not a node in ha.cf"));
        if strange::is_comment(part) {
            return wrong.help("a comment begins with `#`");
        }
        if hearth_crm::is_keyword(part) {
            return wrong.help("crm syntax belongs in resources.crm");
        }
        let wrong = wrong.help(format!("nodes in ha.cf: {known}"));
        let short =
            part.split('.').next().and_then(|host| self.nodes.all.iter().find(|node| **node == NodeName::new(host)));
        match short {
            Some(node) => wrong.help(format!("write: {node}")).fix(node.as_str()),
            None => wrong.nearest(part, self.nodes.all.iter().map(|node| node.as_str())),
        }
    }

    /// Quotes are no part of haresources: a native agent would take them as letters of a device, a script is told them. None:
    /// refused.
    fn quoted(&mut self, word: &Word<'_>) -> Option<()> {
        let parts = || word.text.split("::");
        if !parts().any(|part| quotes::bare(part).is_some()) {
            return Some(());
        }
        let native = parts().next().is_some_and(|agent| NATIVE.contains(&quotes::bare(agent).unwrap_or(agent)));
        let (code, span) = ("quoted", word.span.clone());
        let bare = parts().map(|part| quotes::bare(part).unwrap_or(part)).collect::<Vec<_>>().join("::");
        if native {
            let wrong = error(code, span, "resources must not be quoted").help(format!("write: {bare}"));
            self.report.push(wrong.fix(bare));
            return None;
        }
        let told = warning(code, span, "the quotes are passed to the script as part of its arguments");
        self.report.push(told.help(format!("write: {bare}")).fix(bare));
        Some(())
    }

    /// Returns true if the daemon itself implements this script resource.
    fn runs_built_in(&self, agent: &str, args: &[String]) -> bool {
        let argument = args.first().map(String::as_str);
        is_built_in(agent) && !is_site_script(agent, argument, &self.directory, self.environment)
    }

    fn script_draft(&mut self, word: &Word<'_>, agent: &str, args: Vec<String>) -> Option<Draft> {
        if agent == VirtualMac::AGENT && !has_virtual_mac_script(self.environment) {
            return self.virtual_mac(word, args);
        }
        let class = match self.environment.script(agent) {
            _ if self.runs_built_in(agent, &args) => AgentClass::Heartbeat,
            Some((class, _)) => class,
            None => self.lacking(word, agent)?,
        };
        let mut owns = BTreeSet::new();
        // These only notify somebody, or change nothing outside their node, so two instances do not conflict.
        if !matches!(agent, "MailTo" | "AudibleAlarm" | "Delay" | "IProute" | "IPrule" | "VirtualMAC") {
            owns.insert(format!("script:{}", word.text));
        }
        Some(Draft { class, agent: agent.to_owned(), args, kind: ResourceKind::Script, owns })
    }

    /// A script that is not on this machine may be on others: the group runs there. None: it can be nowhere.
    fn lacking(&mut self, word: &Word<'_>, agent: &str) -> Option<AgentClass> {
        let span = within(word, word.text.find(agent).filter(|at| *at == 0), agent);
        let exists = |name: &str| self.environment.script(name).is_some();
        if let Some((title, help)) = crate::foreign::instead(agent, exists) {
            if ScriptName::of(agent) == ScriptName::Plain(agent) {
                self.report.push(error("foreign-resource", span, title).help(help));
                return None;
            }
            if self.is_able {
                let told = warning("unknown-script", span, title).label("this node cannot run the group");
                // Of the same provider: all names of one are alike.
                let (provider, _) = agent.rsplit_once(':').unwrap_or_default();
                let names = self.environment.scripts();
                let alike = names.iter().filter_map(|name| name.rsplit_once(':').filter(|name| name.0 == provider));
                let meant = nearest(agent.rsplit(':').next().unwrap_or(agent), alike.map(|(_, kind)| kind));
                let meant = meant.map(|kind| format!("{provider}:{kind}"));
                self.report.push(told.help(help).nearest(agent, meant.iter().map(String::as_str)));
            }
            return Some(AgentClass::Heartbeat);
        }
        let (before, behind) = agent.split_once([':', '=']).unwrap_or((agent, ""));
        let is_keyword = ["check", "name", "needs", "prefers", "notify", "assigned", "probe"].contains(&before);
        if !behind.is_empty() && (NATIVE.contains(&before) || is_keyword || exists(before)) {
            let title = format!("`{before}` must be separated from its arguments by `::`");
            let fix = if is_keyword { format!("{before}::{behind}") } else { agent.replace(['=', ':'], "::") };
            self.report.push(error("one-colon", span, title).help(format!("write: {fix}")).fix(fix));
            return None;
        }
        let is_node = self.nodes.all.contains(&NodeName::new(agent));
        if let Some(wrong) = strange::no_resource(word, agent, is_node, self.environment) {
            self.report.push(wrong);
            return None;
        }
        let names = self.environment.scripts();
        let known = || NATIVE.iter().copied().chain(names.iter().map(String::as_str));
        // What every machine has, or this one in other letters, is meant.
        let is_meant = |name: &&str| NATIVE.contains(name) || name.eq_ignore_ascii_case(agent);
        let title = format!("there is no executable script `{agent}` in resource.d or init.d");
        let help = format!("put it into resource.d; if it is there: chmod +x resource.d/{agent}");
        if nearest(agent, known()).filter(is_meant).is_some() {
            self.report.push(error("unknown-script", span, title).help(help).nearest(agent, known()));
            return None;
        }
        if self.is_able && !self.report.counts("unknown-script") {
            let told = warning("unknown-script", span, title).label("this node cannot run the group");
            self.report.push(told.help(help).nearest(agent, known()));
        }
        Some(AgentClass::Heartbeat)
    }

    /// R-TAKE-9: what is exclusive stands once.
    fn claim(&mut self, owns: &BTreeSet<String>, word: &Word<'_>) {
        for key in owns {
            match self.owners.get(key) {
                Some(_) if self.report.counts("owned-twice") => return,
                Some(first) => {
                    let (line, column) = place(self.text, first.start);
                    let (kind, what) = key.split_once(':').unwrap_or(("resource", key));
                    let wrong = error("owned-twice", word.span.clone(), format!("the {kind} `{what}` is listed twice"));
                    self.report.push(
                        wrong
                            .label(format!("the first is on line {line}, column {column}"))
                            .help("it can belong to only one group: remove one of the two"),
                    );
                    return;
                }
                None => {
                    self.owners.insert(key.clone(), word.span.clone());
                }
            }
        }
    }

    fn unique(&mut self, text: &str) -> ResourceId {
        let mut id = text.to_owned();
        while self.ids.contains_key(&id) {
            let count = self.ids.entry(text.to_owned()).or_default();
            *count += 1;
            id = format!("{text}#{count}");
        }
        self.ids.insert(id.clone(), 1);
        ResourceId::from(id)
    }
}

/// Where a part of a word stands; all of the word, if it stands elsewhere.
fn within(word: &Word<'_>, at: Option<usize>, part: &str) -> Range<usize> {
    match at {
        Some(at) => word.span.start + at..word.span.start + at + part.len(),
        None => word.span.clone(),
    }
}
