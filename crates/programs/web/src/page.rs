//! Lays out the page: the headline first, then the groups and nodes next to the failovers and the timeline.

use crate::daemon::DaemonError;
use crate::fleet::RemoteCluster;
use crate::groups::groups_section;
use crate::history::{moves_section, timeline_section};
use crate::html::{Html, tone_class};
use crate::nodes::nodes_section;
use hearth_api::{Health, Status, TimelineEvent};
use hearth_display::clock::local_time;
use hearth_display::labels::{cluster_label, failure_text};
use jiff::tz::TimeZone;

/// The data that the page displays.
#[derive(Clone, Debug)]
pub(crate) struct PageData {
    /// The cluster status, or the reason why it is not available.
    pub(crate) status: Result<Status, DaemonError>,
    /// The recent events, oldest first.
    pub(crate) events: Vec<TimelineEvent>,
    /// The other clusters, least healthy first.
    pub(crate) fleet: Vec<RemoteCluster>,
    /// The time of the snapshot, in milliseconds since 1970.
    pub(crate) wall_ms: u64,
}

/// Returns the complete HTML document, with `main` as the content of its `main` element.
pub(crate) fn html_document(main: &str) -> String {
    const STATIC_DOCUMENT_HEAD: &str = "<!doctype html><html lang=en><head><meta charset=utf-8>\
        <meta name=viewport content=\"width=device-width, initial-scale=1\"><meta name=color-scheme content=\"light dark\">\
        <title>Hearth</title><link rel=stylesheet href=\"page.css\"><link rel=icon href=\"data:,\">\
        <noscript><meta http-equiv=refresh content=5></noscript><script src=\"page.js\" defer></script></head>\
        <body><p id=link role=status></p><main>";
    [STATIC_DOCUMENT_HEAD, main, "</main></body></html>\n"].concat()
}

/// Returns a standalone HTML document, with an inline style sheet and without a script.
pub(crate) fn static_document(main: &str) -> String {
    const STATIC_DOCUMENT_HEAD: &str = "<!doctype html><html lang=en><head><meta charset=utf-8>\
        <meta name=viewport content=\"width=device-width, initial-scale=1\"><title>Hearth</title><style>";
    [STATIC_DOCUMENT_HEAD, include_str!("page.css"), "</style></head><body><main>", main, "</main></body></html>\n"]
        .concat()
}

/// Returns the content of the `main` element. page.js replaces each `header` and `section` when it changes.
pub(crate) fn main_content(view: &PageData) -> Html {
    let mut html = Html::default();
    match &view.status {
        Ok(status) => {
            html.fragment(&page_header(status, view.wall_ms)).fragment(&fleet_section(&view.fleet));
            html.raw("<div class=columns><div>")
                .fragment(&attention_section(status))
                .fragment(&groups_section(status))
                .fragment(&nodes_section(status));
            html.raw("</div><div class=past>");
            html.fragment(&moves_section(status));
            html.fragment(&timeline_section(status, &view.events)).raw("</div></div>");
        }
        Err(error) => {
            html.raw("<header id=head class=bad><div class=title><h1>No status</h1><p class=note>");
            html.text(format_timestamp(view.wall_ms))
                .raw("</p></div><p class=summary role=status>")
                .text(error.to_string());
            html.raw("</p><p class=note>Services may still be running. Check the other nodes.</p></header>");
            html.fragment(&fleet_section(&view.fleet));
        }
    }
    html
}

fn page_header(status: &Status, wall_ms: u64) -> Html {
    let mut html = Html::default();
    let (tone, headline) = cluster_label(status);
    html.raw("<header id=head class=").raw(tone_class(tone)).raw("><div class=title><h1>").raw(headline);
    html.raw("</h1><p class=note>Cluster ").text(&status.cluster).raw(" &middot; as seen by ").text(&status.local);
    html.raw(" &middot; ")
        .text(format_timestamp(wall_ms))
        .raw("</p></div><p class=summary role=status>")
        .prose(&status.summary);
    html.raw("</p><p class=note>").prose(&status.protection).raw("</p></header>");
    html
}

/// Returns the section with the other clusters, least healthy first.
fn fleet_section(clusters: &[RemoteCluster]) -> Html {
    let mut html = Html::default();
    if clusters.is_empty() {
        return html;
    }

    html.raw("<section id=fleet aria-labelledby=fleet-title><h2 id=fleet-title>Other clusters</h2><ul class=cards>");
    for cluster in clusters {
        let (class, state) = match &cluster.health {
            _ if cluster.is_planned => ("warn", "planned work"),
            Health::Ok => ("good", "healthy"),
            Health::Degraded => ("warn", "degraded"),
            other => ("bad", other.as_str()),
        };
        html.raw("<li class=").raw(class).raw("><div class=title><h3><a href=\"").text(&cluster.url).raw("\">");
        html.text(&cluster.name).raw("</a></h3><p class=state>").text(state).raw("</p></div><p>");
        html.prose(&cluster.summary).raw("</p></li>");
    }
    html.raw("</ul></section>");
    html
}

/// Returns the section with failures and notes, which is empty if there are none.
fn attention_section(status: &Status) -> Html {
    let mut list = Html::default();
    for failure in &status.failures {
        list.raw("<li class=bad><strong>").text(&failure.resource).raw("</strong>: ");
        list.text(failure_text(failure)).raw("</li>");
    }
    for wait in &status.waiting {
        list.raw("<li class=warn><strong>").text(&wait.resource).raw("</strong> is waiting: ");
        list.prose(&wait.reason).raw("</li>");
    }
    let devices = status.fencing.iter().flat_map(|fencing| &fencing.devices);
    for device in devices.filter(|device| device.works == Some(false)) {
        list.raw("<li class=bad>Fence device <strong>").text(&device.name).raw("</strong> is not working: ");
        list.text(device.last_response.as_deref().unwrap_or_default()).raw("</li>");
    }
    for note in &status.notes {
        list.raw("<li class=warn>").prose(note).raw("</li>");
    }

    let mut html = Html::default();
    html.raw("<section id=attention aria-labelledby=attention-title>");
    if list != Html::default() {
        html.raw("<h2 id=attention-title>Needs attention</h2><ul class=panel>").fragment(&list).raw("</ul>");
    }
    html.raw("</section>");
    html
}

fn format_timestamp(wall_ms: u64) -> String {
    local_time(wall_ms, &TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S %Z").to_string()
}
