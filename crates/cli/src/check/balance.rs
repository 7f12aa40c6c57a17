//! Files of virtual servers: what is wrong with them, and what each virtual server will do.

use crate::page::{Page, Tone};
use hearth_config::{Config, Level};
use hearth_runtime::director::{self, Question, Read};
use hearth_runtime::files::System;
use serde_json::{Value, json};
use std::path::Path;

/// One director of haresources with its file.
pub(super) struct Found {
    name: String,
    read: Read,
    /// What the line of its group says against it.
    against: Vec<String>,
}

/// Reads the files of all directors.
pub(super) fn all(directory: &Path, config: &Config) -> Vec<Found> {
    let machine = System::new(directory);
    let one = |(group, name): (_, String)| {
        let read = director::read(directory, &name);
        let against = read.balancer.as_ref().map(|balancer| director::of_group(group, balancer, &machine));
        Found { name, read, against: against.unwrap_or_default() }
    };
    director::directors(config, &machine).map(one).collect()
}

impl Found {
    /// How many complaints of a level there are.
    pub(super) fn count(&self, level: Level) -> usize {
        self.read.count(level) + if level == Level::Warning { self.against.len() } else { 0 }
    }

    /// Its complaints with their places.
    pub(super) fn complaints(&self, colour: bool) -> String {
        let missing: String = self.read.missing.iter().map(|why| format!("error: {why}\n\n")).collect();
        let against: String = self.against.iter().map(|why| format!("warning: {}: {why}\n\n", self.name)).collect();
        self.read.render(colour) + &missing + &against
    }

    /// Each virtual server with what is behind it.
    pub(super) fn write(&self, page: &mut Page) {
        let Some(balancer) = &self.read.balancer else {
            return page.line(Tone::Bad, &format!("  * {}: not used, it has errors", self.name));
        };
        for server in &balancer.servers {
            let kept = server.persistence.map(|span| format!(", persistent for {span} s")).unwrap_or_default();
            page.put(&format!("  * {}, scheduler {}{kept} ({})", server.service, server.scheduler, self.name)).end();
            for real in &server.servers {
                let pace = real.check.pace;
                let looked = match &real.check.question {
                    question @ (Question::Nothing | Question::Off) => question.to_string(),
                    question => format!("{question}, every {:?}, fall {}", pace.every, pace.fall),
                };
                page.put(&format!(
                    "      {:<24} {:<7} {:<5} {looked}",
                    real.address.to_string(),
                    real.method,
                    real.weight
                ))
                .end();
            }
            if let Some(last) = &server.fallback {
                page.put(&format!(
                    "      {:<24} {:<7} fallback if no real server is available",
                    last.address.to_string(),
                    last.method
                ))
                .end();
            }
        }
    }

    /// The same for programs.
    pub(super) fn json(&self) -> Value {
        let servers = self.read.balancer.as_ref().map(|balancer| &balancer.servers);
        let one = |server: &hearth_runtime::director::VirtualServer| {
            let real = |real: &hearth_runtime::director::RealServer| {
                json!({ "address": real.address.to_string(), "method": real.method.to_string(), "weight": real.weight,
                        "check": real.check.question.to_string() })
            };
            json!({ "service": server.service.to_string(), "scheduler": server.scheduler,
                    "real_servers": server.servers.iter().map(real).collect::<Vec<_>>(),
                    "fallback": server.fallback.as_ref().map(|last| last.address.to_string()) })
        };
        json!({
            "file": self.name, "usable": servers.is_some(), "errors": self.read.errors(), "warnings": self.against,
            "virtual_servers": servers.map_or_else(Vec::new, |all| all.iter().map(one).collect()),
        })
    }
}
