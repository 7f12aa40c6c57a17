//! `hearth check`: every complaint about the three files, as the daemon would make it, what was understood, and what they
//! promise.

mod addresses;
mod balance;
mod fault;
pub(crate) mod forecast;
mod json;
mod kernel;
pub(crate) mod promise;
mod scripts;
mod understood;

use crate::args::CheckOptions;
use crate::page::{Look, Page, Tone, write_out};
use crate::trouble::{Exit, Trouble};
use crate::view::counted;
use hearth_config::{Complaint, Config, Level};
use hearth_runtime::files;
use hearth_types::NodeName;
use std::path::Path;

/// Says everything there is to say about the files in `options.directory`, and what was understood; starts nothing.
pub(crate) fn run(options: &CheckOptions, look: &Look) -> Result<Exit, Trouble> {
    let directory = &options.directory;
    let sources = files::read(directory).map_err(|error| {
        Trouble::new(Exit::Configuration, format!("cannot read {error}"))
            .help("ha.cf, haresources and authkeys must be readable files; run the command as root")
            .help("to check another directory, run `hearth check -d DIR`")
    })?;
    let mut parsed = hearth_config::parse(&sources, &files::System::new(directory));
    if let Some(config) = &mut parsed.config {
        hearth_runtime::read_fence_timeouts(&mut config.cluster.fencing);
        parsed.complaints.extend(kernel::probe_gate(config));
        // What is worst is read last: behind it stands only the summary.
        parsed.complaints.extend(files::survey(&sources, config));
    }
    let balance = parsed.config.as_ref().map_or_else(Vec::new, |config| balance::all(directory, config));
    let complaints = match options.json {
        true => json::text(directory, &sources, parsed.config.as_ref(), &parsed.complaints, &balance)?,
        false => {
            let others: String = balance.iter().map(|found| found.complaints(look.colour)).collect();
            others + &files::render(&sources, &parsed.complaints, look.colour)
        }
    };
    let Some(config) = &parsed.config else {
        write_out(&complaints)?;
        let errors = counted(of(&parsed.complaints, Level::Error), "error");
        return Err(Trouble::new(
            Exit::Configuration,
            format!("{errors} in {}; hearthd would not start with this configuration", directory.display()),
        ));
    };
    // The cluster starts without it; what it was to serve does not.
    let errors: usize = balance.iter().map(|found| found.count(Level::Error)).sum();
    if errors > 0 {
        write_out(&complaints)?;
        let errors = counted(errors, "error");
        return Err(Trouble::new(
            Exit::Configuration,
            format!("{errors} in the virtual server files; those virtual servers would not start"),
        ));
    }
    if options.json {
        write_out(&complaints)?;
        return Ok(Exit::Done);
    }
    let text = in_order(directory, config, (&parsed.complaints, &balance), look);
    let gap = if complaints.is_empty() { "" } else { "\n" };
    write_out(&format!("{complaints}{gap}{text}"))?;
    Ok(Exit::Done)
}

fn of(complaints: &[Complaint], level: Level) -> usize {
    complaints.iter().filter(|complaint| complaint.level == level).count()
}

fn in_order(
    directory: &Path,
    config: &Config,
    (complaints, balance): (&[Complaint], &[balance::Found]),
    look: &Look,
) -> String {
    let mut page = Page::new(look);
    let others: usize = balance.iter().map(|found| found.count(Level::Warning)).sum();
    let warnings = of(complaints, Level::Warning) + others;
    let but = if warnings > 0 { format!(", with {}", counted(warnings, "warning")) } else { String::new() };
    let tone = if warnings > 0 { Tone::Warn } else { Tone::Good };
    page.line(tone, &format!("The configuration in {} is valid{but}.", directory.display()));
    let forecast = forecast::Forecast::new(config);
    page.line(Tone::Dim, &forecast.protection());
    let cluster = &config.cluster;
    page.heading("Cluster:");
    let is_witness = |name: &&NodeName| config.resources.is_witness(name);
    let (witness, nodes): (Vec<_>, Vec<_>) = cluster.nodes.iter().partition(is_witness);
    let names = |nodes: &[&NodeName]| nodes.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(" ");
    let besides = match witness[..] {
        [] => String::new(),
        _ => format!(", and {} as a witness, which votes but runs no resources", names(&witness)),
    };
    page.put(&format!("  * {}, this is {}: [ {} ]{besides}", cluster.name, cluster.local, names(&nodes))).end();
    let media = counted(cluster.media.len(), "heartbeat path");
    let pings = counted(cluster.ping_targets.len(), "ping node");
    page.put(&format!("  * {media}, {pings}, {}", counted(config.resources.groups.len(), "group"))).end();
    let told: Vec<_> =
        cluster.alerts.receivers().map(|(program, to)| format!("{program} {}", to.unwrap_or(""))).collect();
    if !told.is_empty() {
        let told: Vec<_> = told.iter().map(|receiver| receiver.trim_end()).collect();
        page.put(&format!("  * alerts are sent to: {}", told.join(", "))).end();
    }
    let machine = files::System::new(directory);
    understood::write(&mut page, config, &forecast, &machine);
    if !balance.is_empty() {
        page.heading("Virtual servers and their real servers:");
    }
    balance.iter().for_each(|found| found.write(&mut page));
    let reached = addresses::explain(config);
    if !reached.is_empty() {
        page.heading("How clients follow an address:");
    }
    for line in reached {
        page.put(&format!("  * {line}")).end();
    }
    let mut fenced = promise::fencing(cluster);
    // What would fail at night, by what the devices' programs say of themselves.
    fenced.extend(hearth_runtime::foreseen_fences(&cluster.fencing));
    if !fenced.is_empty() {
        page.heading("Fencing:");
    }
    for line in fenced {
        page.put(&format!("  * {line}")).end();
    }
    let silent = scripts::silent(directory, config, &machine);
    if !silent.is_empty() {
        page.heading("Scripts:");
    }
    for line in silent {
        page.put(&format!("  * {line}")).end();
    }
    let timing = &cluster.timing;
    page.heading("Times:");
    let times = [
        ("keepalive", timing.keepalive),
        ("warntime", timing.warntime),
        ("deadtime", timing.deadtime),
        ("lease (4/5 of deadtime)", timing.lease()),
        ("initdead", timing.initdead),
        ("deadping", timing.deadping),
        ("carrier_grace", timing.carrier_grace),
    ];
    let forgotten = timing.failure_timeout.map(|span| ("failure_timeout", span));
    for (name, span) in times.into_iter().chain(forgotten) {
        page.put(&format!("  {name:<24} {span:?}")).end();
    }
    page.heading("Budget:");
    for line in promise::budget(config) {
        page.put(&format!("  {line}")).end();
    }
    page.heading("Expected interruption for clients:");
    for outcome in fault::outcomes(config, &forecast) {
        page.put(&format!("  {:<46} ", outcome.fault.label()));
        match outcome.served {
            true => page.put(&outcome.told()).end(),
            false => page.line(Tone::Bad, &outcome.told()),
        }
    }
    if addresses::depends_on_others(config) {
        page.put("  The time that a provider, load balancer or router needs to follow an address comes on top.").end();
    }
    page.text().to_owned()
}
