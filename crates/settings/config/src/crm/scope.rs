//! Divides resources.crm between fence devices and resources, and reports every definition that neither of them would use.

use super::resources::DeviceNames;
use crate::report::{BLOCKS_CHANGES, Report, blocking_warning, note};
use crate::{FileKind, crm_definitions};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_crm::{Definition, Diagnostic, Level, allows_start};
use hearth_model::{Model, Primitive};

/// The two models that are built from a file.
#[derive(Default)]
pub(crate) struct CrmModels {
    /// The resources, without fence devices.
    pub(crate) resources: Model,
    /// The resources and the fence devices. Devices count when resources are balanced between nodes.
    pub(crate) with_devices: Model,
}

/// Parses the file, and reports the parser's diagnostics.
pub(super) fn parse_models(text: &str, definitions: &[Definition], report: &mut Report) -> CrmModels {
    let devices = DeviceNames::new(definitions);
    let spans: Vec<&Range<usize>> = definitions
        .iter()
        .filter(|definition| devices.is_device_definition(definition))
        .map(|definition| &definition.lines)
        .collect();
    let belongs_to_device = |at: &Range<usize>| {
        spans.get(spans.partition_point(|span| span.end <= at.start)).is_some_and(|span| span.contains(&at.start))
    };

    let (with_devices, diagnostics) = hearth_crm::read(text);
    for diagnostic in diagnostics {
        let is_reported_here = match diagnostic.code {
            // The device reader reports these for every definition, with more detail.
            "open-quotes" | "unreadable" => false,
            "pasted-character" | "quoted-character" => true,
            _ => !belongs_to_device(&diagnostic.range()),
        };
        if is_reported_here {
            report.push(convert_diagnostic(diagnostic));
        }
    }

    for definition in definitions
        .iter()
        .filter(|definition| crm_definitions::is_resource(definition) && devices.is_device_definition(definition))
    {
        let title = format!("`{}` is the name of both a resource and a fence device", definition.tokens[1]);
        report.push(blocking_warning(definition.ranges[1].clone(), title).help("rename one of them"));
    }

    let mut resources = with_devices.clone();
    remove_devices(&mut resources, belongs_to_device, report);
    CrmModels { resources, with_devices }
}

/// Removes fence devices from the model, and reports the groups, clones and constraints that have no effect without
/// them.
fn remove_devices(model: &mut Model, belongs_to_device: impl Fn(&Range<usize>) -> bool, report: &mut Report) {
    let is_device = |member: &Primitive| member.agent.class == "stonith";
    let (removed, kept) =
        core::mem::take(&mut model.units).into_iter().partition(|unit| unit.members.iter().any(is_device));
    model.units = kept;
    let removed: Vec<_> = removed;

    for unit in &removed {
        for member in unit.members.iter().filter(|member| is_device(member) && !belongs_to_device(&member.id.range)) {
            let title = format!("the fence device `{}` is not used, because it comes from a template", member.id.text);
            let help = "write its agent and all its parameters in the primitive: primitive ID stonith:TYPE params ...";
            report.push(blocking_warning(member.id.range.clone(), title).help(help));
        }
        let id = unit.id();
        if !unit.members.iter().all(is_device) {
            let title = format!("`{}` is not started, because it contains a fence device", id.text);
            report.push(blocking_warning(id.range.clone(), title).help("remove the fence device from the group"));
        } else if !belongs_to_device(&id.range) && id.range != unit.members[0].id.range {
            let title = format!("`{}` has no effect: every node can use its fence devices already", id.text);
            report.push(note("no-effect", id.range.clone(), title));
        }
    }

    let names: BTreeSet<&str> = removed.iter().flat_map(|unit| unit.names()).map(|name| &*name.text).collect();
    for constraint in model.constraints.iter().filter(|constraint| !belongs_to_device(&constraint.id().range)) {
        let Some(name) = constraint.resources().into_iter().find(|name| names.contains(&*name.text)) else { continue };
        let title =
            format!("`{}` has no effect on `{}`: fence devices are not placed", constraint.id().text, name.text);
        let help = "to keep a node from using a device, write: location ID DEVICE -inf: NODE";
        report.push(note("no-effect", name.range.clone(), title).help(help));
    }
}

/// Decides whether a diagnostic of the crm reader prevents the start of the daemon.
fn convert_diagnostic(diagnostic: Diagnostic) -> crate::Diagnostic {
    let diagnostic = diagnostic.in_file(FileKind::Crm);
    match diagnostic.level {
        Level::Note | Level::Warning => diagnostic,
        _ if allows_start(diagnostic.code) => {
            crate::Diagnostic { level: Level::Warning, ..diagnostic }.label(BLOCKS_CHANGES)
        }
        Level::Unsupported | Level::Error => crate::Diagnostic { level: Level::Error, ..diagnostic },
    }
}
