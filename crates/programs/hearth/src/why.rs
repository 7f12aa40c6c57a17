//! `hearth why`: shows the current state of a resource, the event that caused it, the suitability of each node, and
//! related events.

use crate::connection::{RESPONSE_TIMEOUT, query, reply_error};
use crate::error::{CliError, Exit};
use crate::output::{quote_argument, write_stdout};
use crate::simulate::{WhyNotOptions, run_why_not};
use clap::Args;
use hearth_api::{Explanation, Reply, Request};
use hearth_display::labels::event_sentence;
use hearth_display::timeline::{DetailFilter, TimelineRenderer};
use hearth_display::{OutputStyle, Page, Tone, clock};
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub(crate) struct WhyOptions {
    /// Resource or group, or an unambiguous part of its name [default: the first group that is not running]
    pub(crate) resource: Option<String>,
    /// Explain why the resource is not running on this node, with the scores of all nodes
    pub(crate) node: Option<String>,
    /// Print the explanation as JSON, which covers all nodes
    #[arg(long, short, conflicts_with = "node")]
    pub(crate) json: bool,
    /// With NODE: simulate this file, in crm syntax or XML, instead of querying hearthd; `-` is stdin
    #[arg(long, short, value_name = "FILE", requires = "node")]
    pub(crate) config: Option<PathBuf>,
    /// With NODE: directory of resources.crm, for the line numbers of constraints
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d", conflicts_with = "config")]
    pub(crate) directory: PathBuf,
}

pub(crate) fn run(socket: &Path, options: &WhyOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let resource = options.resource.clone().map_or_else(|| default_group(socket), Ok)?;
    if let Some(node) = options.node.clone() {
        let (config, directory) = (options.config.clone(), options.directory.clone());
        return run_why_not(socket, &WhyNotOptions { resource, node, config, directory }, style);
    }

    let explanation = match query(socket, &Request::Why { resource }, RESPONSE_TIMEOUT)? {
        Reply::Why { why: explanation } => explanation,
        other => return Err(reply_error(&other)),
    };

    let text = if options.json {
        let json = serde_json::to_string_pretty(&explanation)
            .map_err(|error| CliError::new(Exit::Error, format!("cannot encode the output as JSON: {error}")))?;
        json + "\n"
    } else {
        render_explanation(&explanation, style)
    };
    write_stdout(&text)?;
    Ok(Exit::Success)
}

/// Returns the group to explain if the operator names none: the first group that is not running, or the only group.
fn default_group(socket: &Path) -> Result<String, CliError> {
    let groups = crate::status::fetch_status(socket, RESPONSE_TIMEOUT)?.groups;
    match (groups.iter().find(|group| group.is_down()), &groups[..]) {
        (Some(group), _) | (None, [group]) => Ok(group.id.clone()),
        (None, []) => Err(CliError::new(Exit::Error, "no groups are configured")),
        (None, [first, ..]) => {
            Err(CliError::new(Exit::Usage, "every group is running, so specify which group to explain")
                .help(format!("for example: hearth why {}", quote_argument(&first.id))))
        }
    }
}

pub(crate) fn render_explanation(explanation: &Explanation, style: &OutputStyle) -> String {
    let mut page = Page::new(style);
    if let Some(event) = &explanation.latest {
        let at = clock::local_time(event.wall_ms, &style.zone).strftime("%b %-d %H:%M:%S").to_string();
        page.push(&format!("{at}: {}", event_sentence(event))).end_line();
    }

    let names_subject = explanation.answer.contains(&explanation.subject);
    let answer = if names_subject {
        explanation.answer.clone()
    } else {
        format!("{}: {}", explanation.subject, explanation.answer)
    };
    page.push_line(Tone::Heading, &answer);

    if !explanation.nodes.is_empty() {
        page.push_heading("Nodes, best first:");
        for node in &explanation.nodes {
            let (tone, suffix) = if node.chosen { (Tone::Good, " (assigned)") } else { (Tone::Dim, "") };
            page.push("  * ")
                .push_styled(tone, &format!("{}{suffix}", node.node))
                .push(&format!(": {}", node.reason))
                .end_line();
        }
    }

    let mut history = explanation.history.clone();
    DetailFilter::default().remove_detail(&mut history);
    if !history.is_empty() {
        page.push_heading("Related events:");
    }
    page.text().to_owned() + &TimelineRenderer::default().render(&history, 0, style)
}
