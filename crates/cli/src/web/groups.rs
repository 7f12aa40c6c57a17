//! The cards of the groups, each with its resources and its availability.

use super::html::{Html, class};
use super::page::clock;
use crate::clock::span_ms;
use crate::labels::{group_label, members, resource_label};
use crate::view::{Window, percent};
use hearth_control::{GroupView, ResourceView, RunState, ServedView, Status};

/// Running resources after this many are folded. A resource that is not running is always shown.
const RESOURCES_SHOWN: usize = 6;

/// Returns the section with all groups, those that are down first.
pub(super) fn groups(status: &Status) -> Html {
    let mut html = Html::default();
    html.raw("<section id=groups aria-labelledby=groups-title><h2 id=groups-title>Groups</h2>");
    html.raw(if status.groups.is_empty() { "<p class=note>No groups.</p>" } else { "" }).raw("<ul class=cards>");
    let (down, others): (Vec<_>, Vec<_>) = status.groups.iter().partition(|group| group.is_down());
    for group in down.into_iter().chain(others) {
        html.piece(&card(status, group));
    }
    html.raw("</ul></section>");
    html
}

fn card(status: &Status, group: &GroupView) -> Html {
    let mut html = Html::default();
    let (tone, state) = group_label(status, group);
    html.raw("<li class=").raw(class(tone)).raw("><div class=title><h3>").text(group.label());
    html.raw("</h3><p class=state>").text(state).raw("</p></div>");
    let (shown, folded): (Vec<_>, Vec<_>) = members(status, group)
        .enumerate()
        .partition(|(index, it)| *index < RESOURCES_SHOWN || it.state != RunState::Started);
    html.piece(&resources(status, &shown));
    if !folded.is_empty() {
        html.raw("<details id=\"of-").text(&group.id).raw("\"><summary>").text(folded.len());
        html.raw(" more running</summary>").piece(&resources(status, &folded)).raw("</details>");
    }
    // The headline already gives the reason for one group.
    if group.is_down() && !status.summary.contains(group.reason.trim_end_matches('.')) {
        html.raw("<p class=reason>").prose(&group.reason).raw("</p>");
    }
    if let Some(loss) = group.risk().or(group.losses.first()).filter(|_| !group.is_down()) {
        let class = if loss.reason.is_some() { "<p class=reason>" } else { "<p class=note>" };
        html.raw(class).prose(&loss.describe(group.label())).raw("</p>");
    }
    let served = status.served.iter().find(|served| served.group == group.id);
    html.raw("<details id=\"details-").text(&group.id).raw("\"><summary>");
    html.text(served.map_or_else(|| "Has not run yet".to_owned(), |served| availability(served, status.wall_ms)));
    html.raw("<span class=unseen>, details of ").text(group.label()).raw("</span></summary>");
    html.raw("<p class=note>Placement: ").prose(&group.reason).raw("</p><ol class=note>");
    for outage in served.iter().flat_map(|served| &served.outages) {
        html.raw("<li><time>").text(clock(outage.from_ms, status.wall_ms)).raw("</time> <strong>");
        html.text(outage.took_ms.map_or_else(|| "still down".to_owned(), |ms| format!("down for {}", span_ms(ms))));
        html.raw("</strong>: ").text(&outage.cause).raw("</li>");
    }
    html.raw("</ol></details></li>");
    html
}

fn resources(status: &Status, resources: &[(usize, &ResourceView)]) -> Html {
    let mut html = Html::default();
    html.raw("<ol class=rows>");
    for (_, resource) in resources {
        let (tone, state) = resource_label(status, resource);
        html.raw("<li class=").raw(class(tone)).raw("><span title=\"").text(&resource.agent).raw("\">");
        html.text(&resource.id).raw("</span> <span class=state>").text(state).raw("</span></li>");
    }
    html.raw("</ol>");
    html
}

fn availability(served: &ServedView, now_ms: u64) -> String {
    let period = match Window::Month.is_older(served, now_ms) {
        true => "in the last 30 days".to_owned(),
        false => format!("since {}", clock(served.since_ms, now_ms)),
    };
    format!("{} available {period}", percent(served.month))
}
