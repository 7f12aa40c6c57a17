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
mod asked;
mod authkeys;
mod budget;
mod checks;
mod crm;
mod digest;
mod edit;
mod failing;
mod fencing;
mod foreign;
mod ha_cf;
mod haresources;
mod letters;
mod lex;
mod name;
mod outage;
mod paths;
mod pings;
mod published;
mod quotes;
mod report;
mod secret;
mod size;
mod source;
mod span;
mod stateless;
mod subject;
mod transition;
mod tuning;
mod value;

pub use addressing::{Addressing, Anycast, Provider};
pub use advice::{advice, place_of};
pub(crate) use budget::slot_needs;
pub use budget::{
    ALLOWANCE, Budget, DISK_BAUD, REACTION, SERIAL_HEARTBEAT, SLOT_EVERY, SLOT_IO, SLOT_MARGIN, SLOT_NAME,
    SLOT_PATIENCE_MIN, STOP_AFTERMATH, TIEBREAKER_LEASE_MIN, TIEBREAKER_TRY, budget, claimed_within, fence_share,
    fenced_within, pet_period, proven_after, self_fence_budget, serial_heartbeat, serial_move, slot_patience,
    slot_proof, speed_for, stop_budget, tiebreaker_every,
};
pub use crm::{crm_digest, other_device, placeholder_groups, to_crm, with_devices_of, without_devices};
pub use digest::{digest, list_refusal, local_settings_digest, reload_refusals};
pub use edit::ListChange;
pub use failing::failure_policy;
pub use haresources::{
    Handling, Parameter, REPLACED_AGENTS, ReplacedAgent, has_virtual_mac_script, is_built_in, is_site_script,
};
pub use letters::invisible;
pub use paths::{kept_paths, path};
pub use secret::{Secrets, file_holds_secret, holds_secret, masked, redacted, shown, spans};
pub use size::fits_cluster_state;
pub use source::*;
pub use transition::{Bridge, bridge};
pub use value::*;

pub use hearth_model::graph::Graph;
pub use hearth_model::{CompiledModel, Rules};
use hearth_types::ResourceModel;
use report::Report;

/// Reads the files and says everything that is wrong with any of them. The value is there if nothing is an error.
pub fn parse(sources: &Sources, environment: &dyn Environment) -> Parsed {
    let environment = &asked::Asked::new(environment);
    let mut main = Report::new(FileKind::HaCf);
    let mut file = ha_cf::parse(sources, environment, &mut main);
    let mut devices = Report::new(FileKind::Crm);
    let models = sources.crm.as_ref().map(|text| crm::parse(text, environment, &mut file, &mut devices));
    if sources.ha_cf.is_some() {
        checks::check(&mut file, &mut main);
    }
    let mut resources = Report::new(FileKind::Haresources);
    let witnesses: alloc::vec::Vec<hearth_types::NodeName> =
        file.witnesses.iter().map(|(name, _)| name.clone()).collect();
    let who = haresources::Nodes { all: &file.cluster.nodes, witnesses: &witnesses };
    let mut mounts = alloc::collections::BTreeMap::new();
    let (mut groups, names, mut observers) =
        haresources::parse(sources, who, &file.defaults, environment, &mut mounts, &mut resources);
    let (mut rules, lines) = (Rules::default(), groups.len());
    let crm = sources.crm.as_deref().filter(|text| crm::runs_something(text));
    if let Some((text, models)) = crm.zip(models) {
        let mut reader =
            haresources::Reader::new(text, sources, who, &file.defaults, environment, &mut mounts, &mut devices);
        reader.continue_after(&groups);
        reader.observers = observers;
        crm::resources(text, &models.resources, who, &mut reader, &mut groups);
        observers = reader.observers;
        rules = Rules::new(models.with_devices, crm_digest(text));
    }
    let haresources::Observers { mut checks, hooks, mut addressing, .. } = observers;
    // A primitive has its own `op monitor`.
    tuning::apply(&file.tunings, (&mut groups[..lines], &names), &mut checks, &mut addressing, &mut main);
    for line in &mut addressing.anycast {
        line.checks = checks.remove(&haresources::anycast_id(line.addresses[0].ip)).unwrap_or_default();
    }
    tuning::unchecked((&mut groups, &names), &file.unchecked, sources.haresources.as_deref().unwrap_or(""), &mut main);
    addressing.without_reset = addressing::without_reset(&file.reset_clients, (&groups, &names), &mut main);
    stateless::declare((&mut groups, &names), &file.stateless, &mut main);
    stateless::declare_by_meta(&mut groups, rules.model(), &mut devices);
    let has_device = file.cluster.fencing.is_configured();
    let text = sources.ha_cf.as_deref().unwrap_or("");
    let from_crm = failing::crm::settings(rules.model(), &groups, &mut devices);
    let failing = failing::policy(&file.failing, (&groups, &names), from_crm, has_device, text, &mut main);
    let mut source = crm.map(|text| crm::graph_source(text, &rules, &failing, has_device)).unwrap_or_default();
    (source.checks, source.failback_delay) = (checks, file.failback_delay);
    let model = source.compile(rules, failing);
    if file.cluster.wire_version < 6 && (!source.checks.is_empty() || file.failback_delay.is_some()) {
        let title = "needs::, prefers:: and a delay of auto_failback need protocol version 6";
        main.push(report::error("old-wire-version", None, title).help("upgrade all nodes, and remove `wire_version`"));
    }
    if file.cluster.wire_version < 6 && addressing.attribute_count() > 0 {
        let title = "assigned::, probe:: and `everybody` need protocol version 6";
        main.push(report::error("old-wire-version", None, title).help("upgrade all nodes, and remove `wire_version`"));
    }
    if file.cluster.wire_version < 7 && crm.is_some_and(crm::has_extensions) {
        let title = "the `hearth-` meta attributes of resources.crm need protocol version 7";
        main.push(report::error("old-wire-version", None, title).help("upgrade all nodes, and remove `wire_version`"));
    }
    let report = if model.rules.is_empty() { &mut resources } else { &mut devices };
    size::check(&groups, crm, &mut source, &file.cluster.nodes, report);
    if sources.ha_cf.is_some() {
        pings::check(&mut file, &groups, environment, &mut main);
    }
    let mut secret = Report::new(FileKind::Authkeys);
    let keys = authkeys::parse(sources, &mut secret);
    // A line with an error defines nothing, so a name in ha.cf may be right although it is unknown.
    if [&resources, &devices].iter().flat_map(|report| &report.complaints).any(|it| it.level == Level::Error) {
        main.complaints.retain(|complaint| complaint.code != "unknown-resource");
    }
    let reports = [main, resources, devices, secret];
    let mut complaints: alloc::vec::Vec<Complaint> = reports.into_iter().flat_map(Report::finish).collect();
    secret::hide(sources, &mut complaints);
    complaints.sort_by_key(|complaint| (complaint.file, complaint.span.as_ref().map(|span| span.start)));
    let failed = complaints.iter().any(|complaint| complaint.level == Level::Error);
    let resources = ResourceModel { groups, auto_failback: file.auto_failback, witnesses };
    let cluster = file.cluster;
    let config = Config { cluster, resources, model, source, mounts, names, hooks, addressing, keys };
    Parsed { config: (!failed).then_some(config), complaints }
}
