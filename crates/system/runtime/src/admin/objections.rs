//! Finds the likely mistakes in valid configuration files. Every command that changes the configuration refuses these, unless it
//! is forced.

use hearth_api::{ChangeError, FileCheck};
use hearth_config::Config;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// A reason to refuse a change that `--force` overrides.
#[derive(Debug, PartialEq)]
pub(super) enum Objection<'a> {
    /// The files of `node` have missed the `undone` changes. The node `current` has them.
    OutdatedFiles { node: &'a str, undone: &'a [String], current: Option<&'a str> },
    /// A running group would have to stop, for this reason.
    StrandedGroup(&'a str),
    /// An edited script fails on `node`, although the present one works.
    BrokenScript { node: &'a str, reason: &'a str },
    /// A resource that a running service would need cannot start anywhere.
    UnreadyResource { id: &'a str, reason: &'a str },
    /// The agent, program or interface of such a resource is missing everywhere. `name` is the interface or the agent, unless the
    /// id includes it.
    MissingPrerequisite { id: &'a str, name: Option<&'a str> },
    /// A new agent is missing everywhere, but one with a similar name exists.
    MisspelledAgent { title: &'a str, advice: &'a str },
    /// A new required check fails everywhere.
    FailingCheck { name: &'a str, reason: &'a str },
    /// A check still tests a removed virtual IP. The check is not restarted, so it would fail only after the time for a revert,
    /// and then take its group down on every node.
    OutdatedCheck { name: &'a str, ip: IpAddr },
}

/// The nodes that have checked the files.
#[derive(Clone, Copy)]
pub(super) enum ReviewScope {
    LocalNode,
    OnlineNodes,
}

/// Returns all objections to replacing `old` by `new`. `checks` has the result of each node that was asked, the local one first.
pub(super) fn find_objections<'a>(
    checks: &'a [(String, FileCheck)],
    old: Option<&Config>,
    new: &'a Config,
) -> Vec<Objection<'a>> {
    let Some((node, local)) = checks.first() else { return Vec::new() };
    let mut objections = Vec::from_iter(local.stranded.iter().map(|reason| Objection::StrandedGroup(reason)));
    if !local.undone.is_empty() {
        let current = checks.iter().find(|(_, check)| check.is_current).map(|(node, _)| node.as_str());
        objections.insert(0, Objection::OutdatedFiles { node, undone: &local.undone, current });
    }
    let broken = checks.iter().find_map(|(node, check)| Some((node, check.broken_script.as_ref()?)));
    objections.extend(broken.map(|(node, reason)| Objection::BrokenScript { node, reason }));

    // One node that can run a resource is enough. A witness runs none.
    let hosts = || checks.iter().map(|(_, check)| check).filter(|check| check.missing.is_some());
    if let Some(first) = hosts().next() {
        let is_missing = |id: &&String| hosts().all(|host| host.missing.iter().any(|ids| ids.contains(id)));
        objections.extend(first.missing.iter().flatten().filter(is_missing).map(|id| {
            let Some(reason) = hosts().find_map(|host| host.unready.get(id)) else {
                let spec = new.resources.resources().map(|(_, spec)| spec).find(|spec| spec.id.as_str() == id);
                let name =
                    spec.and_then(|spec| spec.address().map_or(Some(&*spec.agent), |it| it.interface.as_deref()));
                return Objection::MissingPrerequisite { id, name: name.filter(|name| !id.contains(name)) };
            };
            Objection::UnreadyResource { id, reason }
        }));
        let typos = first.misspelled.iter().filter(|(key, _)| hosts().all(|host| host.misspelled.contains_key(*key)));
        objections.extend(typos.map(|(title, advice)| Objection::MisspelledAgent { title, advice }));
        let fails = |name: &String| hosts().all(|host| host.failing_checks.contains_key(name));
        let failing = first.failing_checks.iter().filter(|(name, _)| fails(name));
        objections.extend(failing.map(|(name, reason)| Objection::FailingCheck { name, reason }));
    }

    let removed = &virtual_ips(old.unwrap_or(new)) - &virtual_ips(new);
    let members = new.resources.resources().filter(|(_, spec)| spec.is_check());
    let members = members.map(|(_, spec)| (spec.id.as_str(), spec.args.join("::")));
    let node_checks = new.model.graph.checks().values().flatten().map(|check| &check.attribute);
    let tests = new.readiness_tests.values().flatten().filter(|word| hearth_config::paths_of(word).next().is_none());
    let others = node_checks.chain(tests).map(|word| (word.as_str(), word.clone()));
    objections.extend(members.chain(others).filter_map(|(name, command)| {
        Some(Objection::OutdatedCheck { name, ip: *removed.iter().find(|ip| names_address(&command, **ip))? })
    }));
    objections
}

/// Fails if there are any objections, with one line for each.
pub(super) fn require_no_objections(objections: &[Objection<'_>], scope: ReviewScope) -> Result<(), ChangeError> {
    let lines = Vec::from_iter(objections.iter().map(|objection| objection.describe(scope)));
    let remedy = match scope {
        ReviewScope::LocalNode => "if only this node is affected, reload another first, or use `hearth reload --force`",
        ReviewScope::OnlineNodes => "to proceed anyway, add --force",
    };
    if lines.is_empty() { Ok(()) } else { Err(ChangeError::refused(lines.join("\n")).help(remedy)) }
}

impl Objection<'_> {
    /// Returns the problem and its remedy.
    fn describe(&self, scope: ReviewScope) -> String {
        let (cannot, lacks, nodes) = match scope {
            ReviewScope::LocalNode => ("this node cannot", "this node lacks", "this node"),
            ReviewScope::OnlineNodes => ("no online node can", "no online node has", "every online node"),
        };
        let harm = "so this change would harm a running service; correct the mistake or install what is missing";
        match self {
            Objection::OutdatedFiles { node, undone, current } => format!(
                "the files on {node} are outdated, and would undo {}; make the change on {} and run `hearth apply` there",
                undone.join(", "),
                current.unwrap_or("a current node")
            ),
            Objection::StrandedGroup(reason) => format!("{reason}; correct the cause"),
            Objection::BrokenScript { node, reason } => format!("an edited script fails on {node}: {reason}"),
            Objection::UnreadyResource { id, reason } => format!("{cannot} start {id} ({reason}), {harm}"),
            Objection::MissingPrerequisite { id, name } => {
                let name = name.map(|name| format!(" ({name})")).unwrap_or_default();
                format!("{lacks} the agent, program or interface of {id}{name}, {harm}")
            }
            Objection::MisspelledAgent { title, advice } => format!("on {nodes}, {title}; {advice}"),
            Objection::FailingCheck { name, reason } => format!(
                "the new check {name} fails on {nodes} ({reason}), so its service could not run; correct the check or start \
                 what it tests"
            ),
            Objection::OutdatedCheck { name, ip } => {
                let name = crate::secrets::mask(name);
                format!("this change removes {ip}, but {name} still tests that address; change the check too")
            }
        }
    }
}

/// Returns the virtual IPs of all groups.
pub(super) fn virtual_ips(config: &Config) -> BTreeSet<IpAddr> {
    config.resources.resources().filter_map(|(_, spec)| Some(spec.address()?.ip)).collect()
}

/// Returns true if `text` contains `ip`, and not only as a part of a longer address or name.
fn names_address(text: &str, ip: IpAddr) -> bool {
    let (text, ip) = (text.to_ascii_lowercase(), ip.to_string());
    let continues = |character: char| character.is_ascii_alphanumeric() || character == '.';
    text.match_indices(&ip).any(|(at, _)| {
        let after = &text[at + ip.len()..];
        let has_more_groups = ip.contains(':') && after.starts_with(':') && !after.starts_with("::");
        !text[..at].ends_with(continues) && !after.starts_with(continues) && !has_more_groups
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        let sources = hearth_config::Sources {
            ha_cf: Some("ucast lo 203.0.113.7\nnode a b\nrealtime no\n".into()),
            haresources: Some(String::new()),
            authkeys: Some("auth 1\n1 sha256 hidden-from-everybody\n".into()),
            authkeys_mode: Some(0o600),
            nodeinfo: Some("a".into()),
            ..Default::default()
        };
        let system = crate::config::files::LocalEnvironment::new(std::path::Path::new("/nonexistent"));
        hearth_config::parse(&sources, &system).config.unwrap()
    }

    /// Harm: a service that only one node can run cannot be added, or a witness hides that no node can run it.
    #[test]
    fn a_fault_counts_only_if_every_node_that_runs_resources_has_it() {
        let entry = |key: &str| [(key.to_owned(), "why".to_owned())].into();
        let faulty = FileCheck {
            missing: Some(vec!["web".into()]),
            misspelled: entry("no script"),
            failing_checks: entry("needs::x"),
            ..FileCheck::default()
        };
        let (healthy, witness) =
            (FileCheck { missing: Some(Vec::new()), ..FileCheck::default() }, FileCheck::default());
        let all_faults = [
            Objection::MissingPrerequisite { id: "web", name: None },
            Objection::MisspelledAgent { title: "no script", advice: "why" },
            Objection::FailingCheck { name: "needs::x", reason: "why" },
        ];

        let config = config();
        for (nodes, expected) in [
            (vec![&faulty], &all_faults[..]),
            (vec![&witness, &faulty, &faulty], &all_faults),
            (vec![&faulty, &healthy], &[]),
            (vec![&healthy, &faulty], &[]),
        ] {
            let checks = Vec::from_iter(nodes.into_iter().map(|check| ("node".to_owned(), check.clone())));
            assert_eq!(find_objections(&checks, Some(&config), &config), expected, "{checks:?}");
        }
    }

    #[test]
    fn an_address_is_found_only_as_a_whole() {
        let names = |text, ip: &str| names_address(text, ip.parse().unwrap());
        for text in ["tcp::10.0.0.5::80", "http://10.0.0.5:8080/", "dig::@10.0.0.5", "--host=10.0.0.5"] {
            assert!(names(text, "10.0.0.5"), "{text}");
        }
        for text in ["http://10.0.0.50/", "110.0.0.5", "10.0.0.5.example.org"] {
            assert!(!names(text, "10.0.0.5"), "{text}");
        }
        assert!(names("http://[2001:DB8::5]:80/", "2001:db8::5") && names("ping::2001:db8::5::-c1", "2001:db8::5"));
        assert!(!names("2001:db8::5:1", "2001:db8::5") && !names("2001:db8::5a", "2001:db8::5"));
    }
}
