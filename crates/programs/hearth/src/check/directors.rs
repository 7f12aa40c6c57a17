//! Checks the directors' configuration files, and describes what each virtual server will do.

use hearth_config::{Config, Level};
use hearth_display::{Page, Tone};
use hearth_runtime::director::{self, CheckKind, DirectorConfig};
use hearth_runtime::files::LocalEnvironment;
use serde_json::{Value, json};
use std::path::Path;

/// A director from haresources, with the result of reading its file.
pub(super) struct DirectorReport {
    name: String,
    config: DirectorConfig,
    /// Warnings about conflicts between the file and the line of its group in haresources.
    group_warnings: Vec<String>,
}

/// Reads the files of all directors.
pub(super) fn read_director_reports(directory: &Path, config: &Config) -> Vec<DirectorReport> {
    let system = LocalEnvironment::new(directory);
    let read_director = |(group, name): (_, String)| {
        let director_config = director::read_director_config(directory, &name);
        let group_warnings =
            director_config.balancer.as_ref().map(|balancer| director::group_warnings(group, balancer, &system));
        DirectorReport { name, config: director_config, group_warnings: group_warnings.unwrap_or_default() }
    };
    director::configured_directors(config, &system).map(read_director).collect()
}

impl DirectorReport {
    /// Returns the number of diagnostics of a level.
    pub(super) fn count_diagnostics(&self, level: Level) -> usize {
        self.config.count_diagnostics(level) + if level == Level::Warning { self.group_warnings.len() } else { 0 }
    }

    /// Renders the diagnostics with their source locations.
    pub(super) fn render_diagnostics(&self, colour: bool) -> String {
        let missing: String = self.config.read_errors.iter().map(|reason| format!("error: {reason}\n\n")).collect();
        let group_warnings: String =
            self.group_warnings.iter().map(|reason| format!("warning: {}: {reason}\n\n", self.name)).collect();
        self.config.render(colour) + &missing + &group_warnings
    }

    /// Appends each virtual server and its real servers to the page.
    pub(super) fn append_to_page(&self, page: &mut Page) {
        let Some(balancer) = &self.config.balancer else {
            return page.push_line(Tone::Bad, &format!("  * {}: not used, it has errors", self.name));
        };

        for server in &balancer.servers {
            let persistence =
                server.persistence.map(|seconds| format!(", persistent for {seconds} s")).unwrap_or_default();
            page.push(&format!("  * {}, scheduler {}{persistence} ({})", server.service, server.scheduler, self.name))
                .end_line();
            for real_server in &server.servers {
                let timing = real_server.check.timing;
                let check = match &real_server.check.kind {
                    probe @ (CheckKind::AlwaysUp | CheckKind::AlwaysDown) => probe.to_string(),
                    probe => format!("{probe}, every {:?}, fall {}", timing.interval, timing.fall),
                };
                page.push(&format!(
                    "      {:<24} {:<7} {:<5} {check}",
                    real_server.address.to_string(),
                    real_server.method,
                    real_server.weight
                ))
                .end_line();
            }

            if let Some(fallback) = &server.fallback {
                page.push(&format!(
                    "      {:<24} {:<7} fallback if no real server is available",
                    fallback.address.to_string(),
                    fallback.method
                ))
                .end_line();
            }
        }
    }

    /// Returns the virtual servers, errors and warnings as JSON.
    pub(super) fn json(&self) -> Value {
        let servers = self.config.balancer.as_ref().map(|balancer| &balancer.servers);
        let server_json = |server: &hearth_runtime::director::VirtualServer| {
            let real_server = |real_server: &hearth_runtime::director::RealServer| {
                // JSON of `hearth check --json`: `directors[].virtual_servers[].real_servers[]`
                json!({ "address": real_server.address.to_string(), "method": real_server.method.to_string(), "weight": real_server.weight,
                        "check": real_server.check.kind.to_string() })
            };
            // JSON of `hearth check --json`: `directors[].virtual_servers[]`
            json!({ "service": server.service.to_string(), "scheduler": server.scheduler,
                    "real_servers": server.servers.iter().map(real_server).collect::<Vec<_>>(),
                    "fallback": server.fallback.as_ref().map(|fallback| fallback.address.to_string()) })
        };

        // JSON of `hearth check --json`: `directors[]`
        json!({
            "file": self.name, "usable": servers.is_some(), "errors": self.config.errors(), "warnings": self.group_warnings,
            "virtual_servers": servers.map_or_else(Vec::new, |servers| servers.iter().map(server_json).collect()),
        })
    }
}
