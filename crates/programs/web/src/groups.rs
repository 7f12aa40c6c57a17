//! Renders a card for each group, with its resources and its availability.

use crate::html::{Html, format_time, tone_class};
use hearth_api::{AvailabilityView, GroupView, ResourceView, RunState, Status};
use hearth_display::clock::format_duration_ms;
use hearth_display::labels::{group_label, resource_label};
use hearth_display::status::{AvailabilityWindow, format_percent, has_meaningful_ratio};

/// The number of resources after which running resources are collapsed. A resource that is not running is always shown.
const RESOURCES_SHOWN: usize = 6;

/// Returns the section with all groups, those that are down first.
pub(super) fn groups_section(status: &Status) -> Html {
    let mut html = Html::default();
    html.raw("<section id=groups aria-labelledby=groups-title><h2 id=groups-title>Groups</h2>");
    html.raw(if status.groups.is_empty() { "<p class=note>No groups.</p>" } else { "" }).raw("<ul class=cards>");
    let (down, others): (Vec<_>, Vec<_>) = status.groups.iter().partition(|group| group.is_down());
    for group in down.into_iter().chain(others) {
        html.fragment(&group_card(status, group));
    }
    html.raw("</ul></section>");
    html
}

fn group_card(status: &Status, group: &GroupView) -> Html {
    let mut html = Html::default();
    let (tone, state) = group_label(status, group);
    html.raw("<li class=").raw(tone_class(tone)).raw("><div class=title><h3>").text(group.label());
    html.raw("</h3><p class=state>").text(state).raw("</p></div>");

    let (shown, collapsed): (Vec<_>, Vec<_>) = status
        .group_members(group)
        .enumerate()
        .partition(|(index, resource)| *index < RESOURCES_SHOWN || resource.state != RunState::Started);
    html.fragment(&resource_list(status, &shown));
    if !collapsed.is_empty() {
        html.raw("<details id=\"of-").text(&group.id).raw("\"><summary>").text(collapsed.len());
        html.raw(" more running</summary>").fragment(&resource_list(status, &collapsed)).raw("</details>");
    }

    // Show why the group is down, unless the page's headline already gives that reason.
    if group.is_down() && !status.is_explained_in_summary(group) {
        html.raw("<p class=reason>").prose(&group.reason).raw("</p>");
    }
    let notable_loss = group.unsurvivable_loss().or(group.losses.first());
    if !group.is_down()
        && let Some(loss) = notable_loss
    {
        let class = if loss.reason.is_some() { "<p class=reason>" } else { "<p class=note>" };
        html.raw(class).prose(&loss.describe_for_group(group.label())).raw("</p>");
    }

    let availability = status.availability.iter().find(|availability| availability.group == group.id);
    html.raw("<details id=\"details-").text(&group.id).raw("\"><summary>");
    let summary =
        availability.map_or_else(|| "Has not run yet".to_owned(), |view| availability_text(view, status.wall_ms));
    html.text(summary);
    html.raw("<span class=unseen>, details of ").text(group.label()).raw("</span></summary>");
    html.raw("<p class=note>Placement: ").prose(&group.reason).raw("</p><ol class=note>");
    for outage in availability.iter().flat_map(|availability| &availability.outages) {
        html.raw("<li><time>").text(format_time(outage.from_ms, status.wall_ms)).raw("</time> <strong>");
        let duration =
            outage.took_ms.map_or_else(|| "still down".to_owned(), |ms| format!("down for {}", format_duration_ms(ms)));
        html.text(duration);
        html.raw("</strong>: ").text(&outage.cause).raw("</li>");
    }

    html.raw("</ol></details></li>");
    html
}

fn resource_list(status: &Status, resources: &[(usize, &ResourceView)]) -> Html {
    let mut html = Html::default();
    html.raw("<ol class=rows>");
    for (_, resource) in resources {
        let (tone, state) = resource_label(status, resource);
        html.raw("<li class=").raw(tone_class(tone)).raw("><span title=\"").text(&resource.agent).raw("\">");
        html.text(&resource.id).raw("</span> <span class=state>").text(state).raw("</span></li>");
    }
    html.raw("</ol>");
    html
}

fn availability_text(availability: &AvailabilityView, now_ms: u64) -> String {
    if !has_meaningful_ratio(availability, now_ms) {
        return match availability.outages.first() {
            Some(outage) => format!("Last outage at {}", format_time(outage.from_ms, now_ms)),
            None => format!("No outage since {}", format_time(availability.since_ms, now_ms)),
        };
    }

    let period = match AvailabilityWindow::Month.is_fully_observed(availability, now_ms) {
        true => "in the last 30 days".to_owned(),
        false => format!("since {}", format_time(availability.since_ms, now_ms)),
    };
    format!("{} available {period}", format_percent(availability.month))
}
