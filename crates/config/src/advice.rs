//! What files that are in order do in a way that their author may not expect.

use crate::lex::{lines, uncommented, words};
use crate::report::{Report, warning};
use crate::{Complaint, Config, FileKind, Sources};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_crm::definitions;
use hearth_types::{ResourceKind, ResourceSpec};

/// Warnings about good files, for whoever is about to use them: what is not protected, and what Heartbeat did otherwise.
pub fn advice(sources: &Sources, config: &Config) -> Vec<Complaint> {
    let mut report = Report::new(FileKind::HaCf);
    if config.resources.groups.is_empty() {
        let told = warning("no-groups", None, "haresources defines no group, so no resources will be started");
        report.push_of(FileKind::Haresources, told.help("write one line per group: NODE ADDRESS SCRIPT..."));
    } else if config.cluster.nodes.len() > 1 {
        unfenced(sources, config, &mut report);
        // `auto_failback` does not apply to resources.crm.
        if config.resources.groups.iter().any(|group| !config.model.rules.names(group.unit())) {
            failback(sources, &mut report);
        }
    }
    report.finish()
}

/// Returns the file that defines a resource, and the position of its name there.
pub fn place_of(sources: &Sources, resource: &ResourceSpec) -> (FileKind, Option<Range<usize>>) {
    let id = resource.id.as_str();
    let text = sources.haresources.as_deref().unwrap_or("");
    let mut found = lines(text).flat_map(|(start, line)| words(uncommented(line), start, false));
    let word =
        found.find(|word| word.text == id || id.strip_prefix(word.text).is_some_and(|rest| rest.starts_with('#')));
    let defines = |words: &[String]| {
        words.len() > 2 && words[0].eq_ignore_ascii_case("primitive") && words[1] == resource.primitive()
    };
    match definitions(sources.crm.as_deref().unwrap_or("")).into_iter().find(|it| defines(&it.words)) {
        Some(definition) => (FileKind::Crm, Some(definition.spans[1].clone())),
        None => (FileKind::Haresources, word.map(|word| word.span)),
    }
}

/// R-PAIR-4: a file system that two machines mount is lost, and only a fence keeps them from it in every case.
fn unfenced(sources: &Sources, config: &Config, report: &mut Report) {
    let cluster = &config.cluster;
    let permits = &cluster.permits;
    // Of more than two a majority decides, and nothing but addresses moves without proof; of two without a permit nothing does.
    let moves = cluster.nodes.len() == 2 && (permits.unfenced || permits.tiebreaker_ping);
    if cluster.fencing.is_configured() || !moves {
        return;
    }
    for resource in config.resources.groups.iter().flat_map(|group| &group.resources) {
        let ResourceKind::Filesystem { device, fstype, .. } = &resource.kind else { continue };
        let shared = matches!(fstype.as_str(), "gfs2" | "ocfs2" | "gpfs");
        let is_disk = device.contains('=') || (device.starts_with('/') && !device.starts_with("//"));
        if shared || !is_disk {
            continue;
        }
        let title =
            format!("NOTHING PREVENTS BOTH NODES FROM MOUNTING {device} AT ONCE, which would destroy its file system");
        let when = match permits.tiebreaker_ping {
            true => "if they lose contact while both can reach the ping nodes",
            false => "if all heartbeat paths fail while both nodes are running",
        };
        let (file, span) = place_of(sources, resource);
        let told = warning("unfenced-disk", span, title).label(when);
        report.push_of(
            file,
            told.help(
                "configure fence devices (`stonith_host`, `stonith disk`), or `tiebreaker disk` with a watchdog \
                on both nodes",
            ),
        );
    }
}

/// Heartbeat's default was `legacy`, which took groups home.
fn failback(sources: &Sources, report: &mut Report) {
    let text = sources.ha_cf.as_deref().unwrap_or("");
    let says =
        |line: &str, name: &str| line.trim_start().get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name));
    if lines(text).any(|(_, line)| says(line, "auto_failback")) {
        return;
    }
    let title =
        "`auto_failback` is not set: unlike in Heartbeat, a group does not fail back when its preferred node returns";
    report.push(
        warning("default-failback", None, title)
            .help("write `auto_failback off` to keep this behaviour, or `auto_failback on`"),
    );
}
