//! Compiles `on-fail`, `multiple-active` and `failure-timeout` of resources.crm into the settings of each resource.

use crate::haresources::is_built_in;
use crate::report::{Report, blocking_warning, warning};
use alloc::collections::BTreeMap;
use alloc::format;
use hearth_model::{self as written, Model, Operation, Primitive, Role};
use hearth_types::{FailureOptions, GroupSpec, MultipleActive, OnFail, ResourceId, ResourceKind, ResourceSpec};

/// Returns the failure settings of every resource that the model defines. Thresholds are left to the placement.
pub(crate) fn failure_options(
    model: &Model,
    groups: &[GroupSpec],
    report: &mut Report,
) -> BTreeMap<ResourceId, FailureOptions> {
    let members: BTreeMap<&str, _> =
        model.primitives().map(|(unit, member)| (member.id.text.as_str(), (unit, member))).collect();
    let (mut settings, mut unsafe_ignores) = (BTreeMap::new(), BTreeMap::new());

    for spec in groups.iter().flat_map(|group| &group.resources) {
        let Some((unit, member)) = members.get(spec.primitive()) else { continue };
        let meta = unit.meta_of(member, &model.defaults);
        let responses =
            OnFailSettings { member, default: model.operations.on_fail, is_promoted: spec.is_promoted_role() };
        let (start, stop) = if spec.is_promoted_role() { ("promote", "demote") } else { ("start", "stop") };
        let mut on_stop_fail = responses.for_action(stop);
        if on_stop_fail.take_if(|response| *response == OnFail::Ignore && !may_ignore_failed_stop(spec)).is_some() {
            unsafe_ignores.insert((spec.primitive(), stop), *member);
        }

        let options = FailureOptions {
            on_fail: Some(responses.for_monitor()),
            on_start_fail: responses.for_action(start),
            on_stop_fail: on_stop_fail.or_else(|| spec.is_promoted_role().then(|| responses.default_for_demote())),
            multiple_active: meta.multiple_active.filter(|_| !spec.is_cloned()).map(convert_multiple_active),
            threshold: None,
            timeout: meta.failure_timeout,
        };
        settings.insert(spec.id.clone(), options);
    }

    for ((name, action), member) in unsafe_ignores {
        let title = format!("`{name}`: a failed {action} cannot be ignored, because two nodes could then own it");
        let is_explicit =
            member.operations.iter().any(|operation| operation.action == action && operation.on_fail.is_some());
        let at = member.id.range.clone();
        let diagnostic = if is_explicit { blocking_warning(at, title) } else { warning("unsafe-default", at, title) };
        report.push(
            diagnostic
                .help(format!("the default response applies; to prevent fencing, write `op {action} on-fail=block`")),
        );
    }
    settings
}

/// Returns false for virtual IPs, file systems, virtual servers and promoted roles, which must never have two owners.
fn may_ignore_failed_stop(spec: &ResourceSpec) -> bool {
    spec.kind == ResourceKind::Script
        && spec.exclusive_objects.iter().all(|key| key.starts_with("script:"))
        && !spec.is_promoted_role()
        && !is_built_in(&spec.agent)
}

/// The `on-fail` values of a primitive in one role.
struct OnFailSettings<'a> {
    member: &'a Primitive,
    /// The value in `op_defaults`.
    default: Option<written::OnFail>,
    is_promoted: bool,
}

impl OnFailSettings<'_> {
    /// Returns the response to a failed action, unless none is configured or Pacemaker does not allow it for that action.
    fn for_action(&self, action: &str) -> Option<OnFail> {
        let explicit = self
            .member
            .operations
            .iter()
            .filter(|operation| operation.action == action)
            .find_map(|operation| operation.on_fail);
        explicit.or(self.default).map(convert_on_fail).filter(|response| match response {
            OnFail::Demote => action == "promote",
            OnFail::Stop | OnFail::Standby => action != "stop",
            _ => true,
        })
    }

    fn monitors(&self, promoted: bool) -> impl Iterator<Item = &Operation> {
        let monitors = self.member.operations.iter().filter(|operation| operation.action == "monitor");
        monitors.filter(move |operation| (operation.role == Some(Role::Promoted)) == promoted)
    }

    /// Returns the response to a failed monitor. A promoted role without its own monitor is monitored like the unpromoted one.
    fn for_monitor(&self) -> OnFail {
        let has_promoted_monitor = self.is_promoted && self.monitors(true).next().is_some();
        let response = self
            .monitors(has_promoted_monitor)
            .find_map(|operation| operation.on_fail)
            .or(self.default)
            .map(convert_on_fail);
        response.filter(|response| self.is_promoted || *response != OnFail::Demote).unwrap_or_default()
    }

    /// Returns the response to a failed demotion that has no `on-fail`. As in Pacemaker, it is that of the promoted monitor.
    fn default_for_demote(&self) -> OnFail {
        let inherited = self
            .monitors(true)
            .filter(|operation| operation.enabled != Some(false))
            .find_map(|operation| operation.on_fail);
        inherited
            .map(convert_on_fail)
            .filter(|response| !matches!(response, OnFail::Demote | OnFail::Ignore))
            .unwrap_or_default()
    }
}

fn convert_on_fail(value: written::OnFail) -> OnFail {
    match value {
        written::OnFail::Restart => OnFail::Restart,
        written::OnFail::Ignore => OnFail::Ignore,
        written::OnFail::Block => OnFail::Block,
        written::OnFail::Stop => OnFail::Stop,
        written::OnFail::Demote => OnFail::Demote,
        written::OnFail::Standby => OnFail::Standby,
        written::OnFail::Fence => OnFail::Fence,
    }
}

fn convert_multiple_active(value: written::MultipleActive) -> MultipleActive {
    match value {
        written::MultipleActive::StopUnexpected => MultipleActive::StopUnexpected,
        written::MultipleActive::StopStart => MultipleActive::StopStart,
        written::MultipleActive::StopOnly => MultipleActive::StopOnly,
        written::MultipleActive::Block => MultipleActive::Block,
    }
}
