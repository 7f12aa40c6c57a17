//! Divides resources.crm between fence devices and resources, and reports every definition that neither of them would use.

use super::resources::Devices;
use crate::report::{Report, error, note, refusal};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_crm::{Complaint, Definition, Level, allows_start};
use hearth_model::{Model, Primitive};

/// The model of a file in its two uses.
#[derive(Default)]
pub(crate) struct Models {
    /// The resources that run.
    pub(crate) resources: Model,
    /// The same with the fence devices, which count when resources are balanced.
    pub(crate) with_devices: Model,
}

/// Parses the file, and reports the parser's diagnostics.
pub(super) fn parse_models(text: &str, all: &[Definition], report: &mut Report) -> Models {
    let devices = Devices::of(all);
    let spans: Vec<&Range<usize>> = all.iter().filter(|it| devices.are_meant(it)).map(|it| &it.lines).collect();
    let is_of_device = |at: &Range<usize>| {
        spans.get(spans.partition_point(|span| span.end <= at.start)).is_some_and(|span| span.contains(&at.start))
    };
    let (with_devices, complaints) = hearth_crm::read(text);
    for complaint in complaints {
        let is_reported_here = match complaint.code {
            // The device reader reports these for every definition, with more detail.
            "open-quotes" | "unreadable" => false,
            "pasted-character" | "quoted-character" => true,
            _ => !is_of_device(&complaint.at),
        };
        if is_reported_here {
            report.push(converted(complaint));
        }
    }
    for definition in all.iter().filter(|it| super::resources::runs(it) && devices.are_meant(it)) {
        let title = format!("`{}` is the name of both a resource and a fence device", definition.words[1]);
        report.push(refusal(definition.spans[1].clone(), title).help("rename one of them"));
    }
    let mut resources = with_devices.clone();
    remove_devices(&mut resources, is_of_device, report);
    Models { resources, with_devices }
}

/// Removes fence devices from the model, and reports what loses its meaning with them.
fn remove_devices(model: &mut Model, is_of_device: impl Fn(&Range<usize>) -> bool, report: &mut Report) {
    let is_device = |member: &Primitive| member.agent.class == "stonith";
    let (removed, kept) =
        core::mem::take(&mut model.units).into_iter().partition(|it| it.members.iter().any(is_device));
    model.units = kept;
    let removed: Vec<_> = removed;
    for unit in &removed {
        for member in unit.members.iter().filter(|member| is_device(member) && !is_of_device(&member.id.at)) {
            let title = format!("the fence device `{}` is not used, because it comes from a template", member.id.text);
            let help = "write its agent and all its parameters in the primitive: primitive ID stonith:TYPE params ...";
            report.push(refusal(member.id.at.clone(), title).help(help));
        }
        let id = unit.id();
        if !unit.members.iter().all(is_device) {
            let title = format!("`{}` is not started, because it contains a fence device", id.text);
            report.push(refusal(id.at.clone(), title).help("remove the fence device from the group"));
        } else if !is_of_device(&id.at) && id.at != unit.members[0].id.at {
            let title = format!("`{}` has no effect: every node can use its fence devices already", id.text);
            report.push(note("no-effect", id.at.clone(), title));
        }
    }
    let names: BTreeSet<&str> = removed.iter().flat_map(|unit| unit.names()).map(|name| &*name.text).collect();
    for constraint in model.constraints.iter().filter(|constraint| !is_of_device(&constraint.id().at)) {
        let Some(name) = constraint.resources().into_iter().find(|name| names.contains(&*name.text)) else { continue };
        let title =
            format!("`{}` has no effect on `{}`: fence devices are not placed", constraint.id().text, name.text);
        let help = "to keep a node from using a device, write: location ID DEVICE -inf: NODE";
        report.push(note("no-effect", name.at.clone(), title).help(help));
    }
}

/// Converts a diagnostic of the crm reader.
fn converted(complaint: Complaint) -> crate::Complaint {
    let Complaint { level, code, at, title, help } = complaint;
    let ours = match level {
        Level::Note => note(code, at, title),
        Level::Warning => crate::report::warning(code, at, title),
        _ if allows_start(code) => crate::Complaint { code, ..refusal(at, title) },
        Level::Unsupported | Level::Error => error(code, at, title),
    };
    if help.is_empty() { ours } else { ours.help(help) }
}
