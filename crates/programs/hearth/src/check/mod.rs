//! `hearth check`: reports the same diagnostics for the configuration files as the daemon would, shows how the files
//! are interpreted, and predicts the failover times.

mod addresses;
pub(crate) mod differences;
mod directors;
mod fault;
pub(crate) mod forecast;
pub(crate) mod guarantees;
mod interpretation;
mod json;
mod kernel;
pub(crate) mod scripts;

use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use clap::Args;
use hearth_config::{Config, Diagnostic, Level};
use hearth_display::status::format_count;
use hearth_display::{OutputStyle, Page, Tone};
use hearth_runtime::files;
use hearth_types::NodeName;
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub(crate) struct CheckOptions {
    /// Directory of ha.cf, haresources and authkeys
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
    pub(crate) directory: PathBuf,
    /// Print the diagnostics and the parsed configuration as JSON
    #[arg(long, short)]
    pub(crate) json: bool,
}

/// Checks the files in `options.directory`, and prints their diagnostics and their interpretation. Starts nothing.
pub(crate) fn run(options: &CheckOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let directory = &options.directory;
    let sources = files::read_sources(directory)
        .map_err(|error| CliError::unreadable(&error).help("to check another directory, run `hearth check -d DIR`"))?;

    let mut parsed = hearth_config::parse(&sources, &files::LocalEnvironment::new(directory));
    if let Some(config) = &mut parsed.config {
        hearth_runtime::read_fence_timeouts(&mut config.cluster.fencing);
        parsed.diagnostics.extend(differences::describe_differences(config));
        parsed.diagnostics.extend(kernel::probe_gate(config));
        // Add the most serious findings last, so that they appear directly above the summary.
        parsed.diagnostics.extend(files::find_host_conflicts(&sources, config));
    }

    let directors =
        parsed.config.as_ref().map_or_else(Vec::new, |config| directors::read_director_reports(directory, config));
    let diagnostics_text = match options.json {
        true => json::render_check_json(directory, &sources, parsed.config.as_ref(), &parsed.diagnostics, &directors)?,
        false => {
            let director_diagnostics: String =
                directors.iter().map(|director| director.render_diagnostics(style.colour)).collect();
            director_diagnostics + &files::render_diagnostics(&sources, &parsed.diagnostics, style.colour)
        }
    };

    let Some(config) = &parsed.config else {
        write_stdout(&diagnostics_text)?;
        let errors = format_count(count_diagnostics(&parsed.diagnostics, Level::Error), "error");
        let text = format!("{errors} in {}; hearthd would refuse this configuration", directory.display());
        let error = CliError::new(Exit::Configuration, text);
        return Err(if sources.ha_cf.is_none() { error.help(crate::help::FIRST_STEP) } else { error });
    };

    // The cluster starts despite errors in a director's file, but the virtual servers in that file do not.
    let errors: usize = directors.iter().map(|director| director.count_diagnostics(Level::Error)).sum();
    if errors > 0 {
        write_stdout(&diagnostics_text)?;
        let errors = format_count(errors, "error");
        return Err(CliError::new(
            Exit::Configuration,
            format!("{errors} in the virtual server files; those virtual servers would not start"),
        ));
    }

    // The daemon starts such a cluster, but a deployment should not pass before the operator has chosen.
    let is_unchosen = parsed.diagnostics.iter().any(|diagnostic| diagnostic.code == differences::WAIT_FOR_PROOF);
    let exit = if is_unchosen { Exit::Negative } else { Exit::Success };
    if options.json {
        write_stdout(&diagnostics_text)?;
        return Ok(exit);
    }

    let text = describe_config(directory, config, (&parsed.diagnostics, &directors), style);
    let separator = if diagnostics_text.is_empty() { "" } else { "\n" };
    write_stdout(&format!("{diagnostics_text}{separator}{text}"))?;
    Ok(exit)
}

fn count_diagnostics(diagnostics: &[Diagnostic], level: Level) -> usize {
    diagnostics.iter().filter(|diagnostic| diagnostic.level == level).count()
}

fn append_notes(page: &mut Page, heading: &str, notes: &[String]) {
    if !notes.is_empty() {
        page.push_heading(heading);
    }
    for note in notes {
        page.push(&format!("  * {note}")).end_line();
    }
}

fn describe_config(
    directory: &Path,
    config: &Config,
    (diagnostics, directors): (&[Diagnostic], &[directors::DirectorReport]),
    style: &OutputStyle,
) -> String {
    let mut page = Page::new(style);
    let director_warnings: usize = directors.iter().map(|director| director.count_diagnostics(Level::Warning)).sum();
    let warnings = count_diagnostics(diagnostics, Level::Warning) + director_warnings;
    let suffix = if warnings > 0 { format!(", with {}", format_count(warnings, "warning")) } else { String::new() };
    let tone = if warnings > 0 { Tone::Warn } else { Tone::Good };
    page.push_line(tone, &format!("The configuration in {} is valid{suffix}.", directory.display()));

    let forecast = forecast::Forecast::new(config);
    page.push_line(Tone::Dim, &forecast.protection_summary());
    page.push_line(Tone::Dim, "All predictions here assume a healthy cluster. The status shows the present risks.");

    let system = files::LocalEnvironment::new(directory);
    // The files in another directory may be meant for another host, and only root can see every file.
    let is_for_this_host = directory == Path::new(crate::apply::DEFAULT_CONFIG_DIR) && nix::unistd::geteuid().is_root();
    for (id, reason) in hearth_runtime::find_unready_resources(config, &system, |_| is_for_this_host) {
        page.push_line(Tone::Warn, &format!("{id} would not start on this node: {reason}."));
    }

    let cluster = &config.cluster;
    page.push_heading("Cluster:");
    let is_witness = |name: &&NodeName| config.resources.is_witness(name);
    let (witnesses, nodes): (Vec<_>, Vec<_>) = cluster.nodes.iter().partition(is_witness);
    let names = |nodes: &[&NodeName]| nodes.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(" ");
    let witness_text = match witnesses[..] {
        [] => String::new(),
        _ => format!(", and {} as a witness, which votes but runs no resources", names(&witnesses)),
    };
    page.push(&format!("  * {}, this is {}: [ {} ]{witness_text}", cluster.name, cluster.local, names(&nodes)))
        .end_line();

    let paths = format_count(count_paths(&cluster.heartbeat_paths), "heartbeat path");
    let pings = format_count(cluster.ping_targets.len(), "ping node");
    page.push(&format!("  * {paths}, {pings}, {}", format_count(config.resources.groups.len(), "group"))).end_line();

    let receivers: Vec<_> = cluster
        .alerts
        .receivers()
        .map(|(program, recipient)| format!("{program} {}", recipient.unwrap_or("")))
        .collect();
    if !receivers.is_empty() {
        let receivers: Vec<_> = receivers.iter().map(|receiver| receiver.trim_end()).collect();
        page.push(&format!("  * alerts are sent to: {}", receivers.join(", "))).end_line();
    }

    interpretation::append_interpretation(&mut page, config, &forecast, &system);
    if !directors.is_empty() {
        page.push_heading("Virtual servers and their real servers:");
    }
    directors.iter().for_each(|director| director.append_to_page(&mut page));

    let address_notes = addresses::describe_addressing(config);
    append_notes(&mut page, "How clients follow an address:", &address_notes);

    let mut fencing_notes = guarantees::describe_fencing(cluster);
    // Add the failures that the fence agents' own metadata predicts, which would otherwise only appear during an
    // outage.
    fencing_notes.extend(hearth_runtime::foreseen_fences(&cluster.fencing));
    append_notes(&mut page, "Fencing:", &fencing_notes);

    let script_notes = scripts::describe_scripts(directory, config, &system);
    append_notes(&mut page, "Scripts:", &script_notes);

    let timing = &cluster.timing;
    page.push_heading("Times:");
    let times = [
        ("keepalive", timing.keepalive),
        ("warntime", timing.warntime),
        ("deadtime", timing.deadtime),
        ("lease (4/5 of deadtime)", timing.lease()),
        ("initdead", timing.initdead),
        ("deadping", timing.deadping),
        ("carrier_grace", timing.carrier_grace),
    ];
    let failure_timeout = timing.failure_timeout.map(|duration| ("failure_timeout", duration));
    for (name, duration) in times.into_iter().chain(failure_timeout) {
        page.push(&format!("  {name:<24} {duration:?}")).end_line();
    }

    page.push_heading("Budget:");
    for line in guarantees::describe_budget(config) {
        page.push(&format!("  {line}")).end_line();
    }

    page.push_heading("Expected interruption for clients:");
    for outcome in fault::predict_fault_outcomes(config, &forecast) {
        page.push(&format!("  {:<46} ", outcome.fault.label()));
        match outcome.is_automatic {
            true => page.push(&outcome.describe()).end_line(),
            false => page.push_line(Tone::Bad, &outcome.describe()),
        }
    }
    if addresses::depends_on_external_routing(config) {
        page.push("  The time that a provider, load balancer or router needs to follow an address comes on top.")
            .end_line();
    }
    page.text().to_owned()
}

/// Counts the heartbeat paths. The `ucast` lines of one interface and port form a single path.
fn count_paths(lines: &[hearth_config::HeartbeatPath]) -> usize {
    (0..lines.len()).filter(|index| hearth_config::first_line_of_path(lines, *index) == Some(*index)).count()
}
