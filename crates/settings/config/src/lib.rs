//! Parsers for ha.cf, haresources, resources.crm and authkeys. Each returns a typed value or all diagnostics.
//!
//! The crate touches no file, clock or socket, and learns about the node through [`Environment`]. Parsing never panics
//! on any input, and every source span lies within its file on character boundaries.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod address;
mod addressing;
mod advice;
mod authkeys;
mod budget;
mod cached_environment;
mod characters;
mod checks;
mod crm;
mod crm_definitions;
mod data;
mod digest;
mod duration;
mod edit;
mod failure;
mod fence_device;
mod fencing;
mod ha_cf;
mod haresources;
mod interface_names;
mod lex;
mod name;
mod named_scripts;
mod node_lines;
mod other_syntax;
mod outage;
mod outline;
mod paths;
mod pings;
mod quotes;
mod reload;
mod report;
mod secret;
mod size;
mod source;
mod stateless;
mod subject;
mod transition;
mod tuning;
mod value;
mod weak_keys;

pub use addressing::{Addressing, AnycastConfig, ProviderConfig};
pub use advice::{advisory_warnings, locate_resource};
pub(crate) use budget::min_disk_fence_timeout;
pub use budget::{
    DISK_BAUD, LeaseBudget, MAX_SLOT_NAME_LEN, MIN_SLOT_READ_TIMEOUT, SCHEDULING_ALLOWANCE, SERIAL_HEARTBEAT_BYTES,
    SLOT_IO_TIMEOUT, SLOT_MARGIN, SLOT_READ_INTERVAL, STOP_OVERRUN, TAKEOVER_REACTION_TIME, TIEBREAKER_CHECK_INTERVAL,
    TIEBREAKER_LEASE_MIN, disk_lock_read_interval, fencing_delay, lease_budget, max_disk_lock_failover_time,
    max_fenced_failover_time, min_baud_for, pill_proof_time, pill_proof_time_for, self_fence_budget,
    serial_heartbeat_time, serial_move_time, slot_read_timeout, stop_budget, watchdog_feed_interval,
};
pub use characters::{find_invisible, name_odd_character};
pub use crm::{crm_digest, find_changed_device, placeholder_groups, to_crm, with_devices_of, without_devices};
pub use digest::{config_digests, local_settings_digest, mirrored_digest};
pub use edit::{NodeListChange, NodeListError, with_local_ucast_lines};
pub use failure::failure_policy;
pub use haresources::{
    AgentParameterInfo, Handling, KEYWORDS, REPLACED_AGENTS, ReplacedAgent, has_virtual_mac_script, is_built_in,
    is_plain_path, is_site_script, paths_of,
};
pub use interface_names::InterfaceNames;
pub use node_lines::{HaCfChange, differing_directives};
pub use outline::{list_resources, lists_node};
pub use paths::{first_line_of_path, kept_paths};
pub use reload::{changed_settings, node_list_refusal, reload_refusals};
pub use secret::{
    Secrets, contains_secret, display_parameter, file_contains_secret, json_strings, mask_script, mask_secrets,
    redacted_copy, spans,
};
pub use size::fits_cluster_state;
pub use source::*;
pub use stateless::tolerates_split;
pub use transition::{TransitionConfig, transition_config};
pub use value::*;

use alloc::vec::Vec;
pub use hearth_model::graph::{Graph, NodeCheck};
pub use hearth_model::{CompiledModel, Rules};
use hearth_types::ResourceModel;
pub use hearth_types::diagnostic::Level;
use report::Report;

/// Parses the files and returns all diagnostics. The result includes a configuration only if no diagnostic is an error.
pub fn parse(sources: &Sources, environment: &dyn Environment) -> ParseResult {
    let mut ha_cf_report = Report::new(FileKind::HaCf);
    let (interface_names, named_nodes) = InterfaceNames::parse(sources, environment, &mut ha_cf_report);
    let environment = &cached_environment::CachedEnvironment::new(environment, &interface_names);
    let mut file = ha_cf::parse(sources, environment, &mut ha_cf_report);
    interface_names::report_unknown_nodes(named_nodes, &file.cluster.nodes, &mut ha_cf_report);

    let mut crm_report = Report::new(FileKind::Crm);
    let models = sources.crm.as_ref().map(|text| crm::parse(text, environment, &mut file, &mut crm_report));
    if sources.ha_cf.is_some() {
        checks::check_ha_cf(&mut file, &mut ha_cf_report);
        checks::check_scripts(&file, environment, &mut ha_cf_report);
    }

    let haresources = sources.haresources.as_deref().unwrap_or("");
    let mut haresources_report = Report::new(FileKind::Haresources);
    let witnesses: Vec<_> = file.witnesses.iter().map(|(name, _)| name.clone()).collect();
    let nodes = haresources::NodeLists { all: &file.cluster.nodes, witnesses: &witnesses };
    let mut mounts = alloc::collections::BTreeMap::new();
    let (mut groups, names, mut observers) =
        haresources::parse(sources, nodes, &file.defaults, environment, &mut mounts, &mut haresources_report);

    if !ha_cf_report.diagnostics.iter().any(|diagnostic| ["bad-script", "open-quotes"].contains(&diagnostic.code)) {
        named_scripts::check_references(haresources, &file.scripts, &mut haresources_report);
    }

    let (mut rules, haresources_count) = (Rules::default(), groups.len());
    let crm = sources.crm.as_deref().filter(|text| crm_definitions::has_resources(text));
    if let Some((text, models)) = crm.zip(models) {
        let mut reader = haresources::ResourceReader::new(
            text,
            sources,
            nodes,
            &file.defaults,
            environment,
            &mut mounts,
            &mut crm_report,
        );
        reader.register_existing_groups(&groups);
        reader.observers = observers;
        crm::add_resources(text, &models.resources, nodes, &mut reader, &mut groups);
        observers = reader.observers;
        rules = Rules::new(models.with_devices, crm_digest(text));
    }

    let haresources::GroupExtensions { mut checks, priorities, hooks, readiness_tests, mut addressing, .. } = observers;
    addressing.garp_refresh = file.garp_refresh;
    // Tuning lines apply only to the groups of haresources, because a primitive has its own `op monitor`.
    for subject in file.tunings.iter_mut().filter_map(|line| line.subject.as_mut()) {
        *subject = haresources::with_lowercase_keywords(subject, environment);
    }
    let mut configured_timeouts = tuning::apply_tunings(
        &file.tunings,
        (&mut groups[..haresources_count], &names),
        &mut checks,
        &mut addressing,
        &mut ha_cf_report,
    );
    for line in &mut addressing.anycast {
        line.checks = checks.remove(&haresources::anycast_id(line.addresses[0].ip)).unwrap_or_default();
    }
    tuning::apply_wire_checks((&mut groups, &names), &file.wire_checks, haresources, &mut ha_cf_report);
    addressing.without_reset = addressing::ips_without_reset(&file.reset_clients, (&groups, &names), &mut ha_cf_report);
    stateless::apply_directives((&mut groups, &names), &file.stateless, &mut ha_cf_report);
    stateless::apply_meta_attributes(&mut groups, rules.model(), &mut crm_report);
    data::apply_declarations((&mut groups, &names), &file.data, rules.model(), [&mut ha_cf_report, &mut crm_report]);
    stateless::check_no_quorum(&groups, file.no_quorum_span.as_ref(), &mut ha_cf_report);

    haresources::replicated::check_cluster(&groups, &file.cluster, &mut ha_cf_report);

    let has_device = file.cluster.fencing.is_configured();
    let text = sources.ha_cf.as_deref().unwrap_or("");
    let from_crm = failure::crm::failure_options(rules.model(), &groups, &mut crm_report);
    let failing =
        failure::build_policy(&file.failure_lines, (&groups, &names), from_crm, has_device, text, &mut ha_cf_report);
    let mut source = crm.map(|text| crm::graph_source(text, &rules, &failing, has_device)).unwrap_or_default();
    (source.node_checks, source.priorities, source.failback_delay) = (checks, priorities, file.failback_delay);
    let model = source.compile(rules, failing);

    let report = if model.rules.is_empty() { &mut haresources_report } else { &mut crm_report };
    size::check_fits(&groups, crm, &mut source, &file.cluster.nodes, report);
    if sources.ha_cf.is_some() {
        pings::check_ping_targets(&mut file, &groups, environment, &mut ha_cf_report);
    }

    let (keys, authkeys_report) = check_access(sources, environment, (&mut file, &groups), &mut ha_cf_report);
    let diagnostics = collect_diagnostics(sources, [ha_cf_report, haresources_report, crm_report, authkeys_report]);
    let failed = diagnostics.iter().any(|diagnostic| diagnostic.level == Level::Error);

    let resources = ResourceModel { groups, auto_failback: file.auto_failback, witnesses };
    configured_timeouts.extend(tuning::shared_and_crm_timeouts(&resources, &model.graph, &file.configured_timeouts));
    let cluster = file.cluster;
    let mut config = Config {
        cluster,
        resources,
        model,
        source,
        mounts,
        configured_timeouts,
        names,
        hooks,
        readiness_tests,
        scripts: file.scripts.into_iter().map(|line| line.script).collect(),
        addressing,
        keys,
    };
    interface_names.apply_to(&mut config);
    ParseResult { config: (!failed).then_some(config), diagnostics }
}

/// Parses authkeys, and reports the keys and files with which others could control the cluster. Returns the keys and their report.
fn check_access(
    sources: &Sources,
    environment: &dyn Environment,
    (file, groups): (&mut ha_cf::HaCf, &[hearth_types::GroupSpec]),
    ha_cf_report: &mut Report,
) -> (Keys, Report) {
    let mut report = Report::new(FileKind::Authkeys);
    let is_exposed = !file.trusts_network && file.cluster.heartbeat_paths.iter().any(|path| path.baud().is_none());
    let keys = authkeys::parse(sources, is_exposed, &mut report);
    file.cluster.has_short_key = report.diagnostics.iter().any(|diagnostic| diagnostic.code == "short-key");
    // The environment examines the files that it was asked for, and only the director reads those of virtual servers.
    let directors = groups.iter().flat_map(|group| &group.resources).filter(|spec| is_built_in(&spec.agent));
    for path in directors.filter_map(|spec| spec.args.first()).filter(|path| path.starts_with('/')) {
        let _ = [path.clone(), alloc::format!("{path}.balance")].map(|path| environment.read_file(&path));
    }
    for (problem, command) in environment.permission_errors() {
        ha_cf_report.push(report::error("insecure-file", None, problem).help(alloc::format!("run: {command}")));
    }
    (keys, report)
}

/// Merges the reports of ha.cf, haresources, resources.crm and authkeys.
fn collect_diagnostics(sources: &Sources, mut reports: [Report; 4]) -> Vec<Diagnostic> {
    // An invalid line in haresources or resources.crm defines no resource. A resource name in ha.cf may then be correct
    // although it is unknown, so it is not reported.
    let [ha_cf, haresources, crm, _] = &mut reports;
    if haresources.diagnostics.iter().chain(&crm.diagnostics).any(|diagnostic| diagnostic.level == Level::Error) {
        ha_cf.diagnostics.retain(|diagnostic| diagnostic.code != "unknown-resource");
    }

    let mut diagnostics: Vec<Diagnostic> = reports.into_iter().flat_map(Report::finish).collect();
    secret::mask_diagnostics(sources, &mut diagnostics);
    for diagnostic in &mut diagnostics {
        let marked = diagnostic.span.clone().and_then(|span| sources.text(diagnostic.file)?.get(span));
        // The marked text is examined only if it is not a secret, of which a message must not reveal one character.
        let is_public = |text: &&str| !text.is_ascii() && diagnostic.file != FileKind::Authkeys && !text.contains('=');
        name_odd_character(&mut diagnostic.title, marked.filter(is_public).unwrap_or_default());
    }
    diagnostics.sort_by_key(|diagnostic| (diagnostic.file, diagnostic.span.as_ref().map(|span| span.start)));
    diagnostics
}
