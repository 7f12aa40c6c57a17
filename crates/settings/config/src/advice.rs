//! Warnings about valid configurations that may not behave as their author expects.

use crate::lex::{lines, strip_comment, words};
use crate::report::{Report, warning};
use crate::{Config, Diagnostic, FileKind, Sources};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_crm::split_definitions;
use hearth_types::{ResourceKind, ResourceSpec};

/// Returns warnings about a valid configuration: unprotected resources, and defaults that differ from Heartbeat's.
pub fn advisory_warnings(sources: &Sources, config: &Config) -> Vec<Diagnostic> {
    let mut report = Report::new(FileKind::HaCf);
    if config.resources.groups.is_empty() {
        let diagnostic = warning("no-groups", None, "haresources defines no group, so no resources will be started");
        report
            .push_for_file(FileKind::Haresources, diagnostic.help("write one line per group: NODE ADDRESS SCRIPT..."));
    } else if config.cluster.nodes.len() > 1 {
        warn_unfenced_data(sources, config, &mut report);
        // `auto_failback` does not apply to resources.crm.
        if config.resources.groups.iter().any(|group| !config.model.rules.has_unit(group.configured_name())) {
            warn_default_failback(sources, &mut report);
        }
    }
    report.finish()
}

/// Returns the file that defines a resource, and the position of its name there.
pub fn locate_resource(sources: &Sources, resource: &ResourceSpec) -> (FileKind, Option<Range<usize>>) {
    let id = resource.id.as_str();
    let text = sources.haresources.as_deref().unwrap_or("");
    let mut tokens = lines(text).flat_map(|(start, line)| words(strip_comment(line), start, false));
    let word =
        tokens.find(|word| word.text == id || id.strip_prefix(word.text).is_some_and(|rest| rest.starts_with('#')));

    let defines = |words: &[String]| {
        words.len() > 2 && words[0].eq_ignore_ascii_case("primitive") && words[1] == resource.primitive()
    };
    match split_definitions(sources.crm.as_deref().unwrap_or(""))
        .into_iter()
        .find(|definition| defines(&definition.tokens))
    {
        Some(definition) => (FileKind::Crm, Some(definition.ranges[1].clone())),
        None => (FileKind::Haresources, word.map(|word| word.span)),
    }
}

/// Warns about the data that `unfenced_takeover yes` puts at risk (R-PAIR-4).
fn warn_unfenced_data(sources: &Sources, config: &Config, report: &mut Report) {
    let cluster = &config.cluster;
    if cluster.unfenced_takeover != Some(true) {
        return;
    }

    let is_pair = cluster.nodes.len() == 2;
    let nodes = if is_pair { "BOTH NODES" } else { "TWO NODES" };
    let label = match cluster.permits.tiebreaker_ping {
        true => "if they lose contact while both can reach the ping nodes",
        false if !is_pair => "if its node is cut off or frozen, and does not stop it in time",
        false => "if all heartbeat paths fail while both nodes are running",
    };
    let help = match is_pair {
        true => {
            "replace `unfenced_takeover yes` with fence devices (`stonith_host`, `stonith disk`), or with `tiebreaker disk` \
            and a watchdog on both nodes"
        }
        false => {
            "replace `unfenced_takeover yes` with fence devices (`stonith_host`, `stonith disk`) or a hardware watchdog"
        }
    };

    for resource in config.resources.groups.iter().flat_map(|group| &group.resources).filter(|spec| spec.holds_data()) {
        let harm = match &resource.kind {
            ResourceKind::Filesystem { device, .. } => {
                format!("MOUNTING {device} AT ONCE, which would destroy its file system")
            }
            _ if resource.is_promoted_role() => {
                format!("PROMOTING {} AT ONCE, which would lose data", resource.primitive())
            }
            _ => format!("RUNNING {} AT ONCE, which would lose data", resource.id),
        };
        let (file, span) = locate_resource(sources, resource);
        let diagnostic = warning("unfenced-disk", span, format!("NOTHING PREVENTS {nodes} FROM {harm}"));
        report.push_for_file(file, diagnostic.label(label).help(help));
    }
}

/// Warns if `auto_failback` is not set. Heartbeat's default was `legacy`, which moved groups back to their preferred
/// node.
fn warn_default_failback(sources: &Sources, report: &mut Report) {
    let text = sources.ha_cf.as_deref().unwrap_or("");
    let has_directive = |line: &str, name: &str| {
        line.trim_start().get(..name.len()).is_some_and(|prefix| prefix.eq_ignore_ascii_case(name))
    };
    if lines(text).any(|(_, line)| has_directive(line, "auto_failback")) {
        return;
    }

    let title =
        "`auto_failback` is not set: unlike in Heartbeat, a group does not fail back when its preferred node returns";
    report.push(
        warning("default-failback", None, title)
            .help("write `auto_failback off` to keep this behaviour, or `auto_failback on`"),
    );
}
