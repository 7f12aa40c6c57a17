//! Location constraints on fence devices. A device is not placed, so only a ban matters: the node cannot use the device.

use super::DeviceReader;
use crate::report::{note, warning};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::vec::Vec;
use hearth_model::{Constraint, Model, Name};
use hearth_types::NodeName;

impl DeviceReader<'_> {
    /// Handles `location ID DEVICE ...`. `rest` are the words after the keyword `at`.
    pub(super) fn read_location(&mut self, model: &Model, at: &Name, rest: &[Name]) {
        let (device, score, node) = match rest {
            [_, device, score, node] => (device, score, node),
            [_, device, rule, score, name, operator, node]
                if [&*rule.text, &name.text, &operator.text] == ["rule", "#uname", "eq"] =>
            {
                (device, score, node)
            }
            _ => return self.read_location_rules(model, at, &rest[0], &rest[1]),
        };

        let Some(position) = self.find_device(device) else { return };
        if !self.check_node(node, &node.text) {
            return;
        }

        match score.text.trim_end_matches(':').to_lowercase().as_str() {
            "-inf" | "-infinity" => {
                self.file.fence_devices[position].device.barred.insert(NodeName::new(&node.text));
            }
            number if matches!(number, "inf" | "infinity" | "+inf" | "+infinity") || number.parse::<i64>().is_ok() => {
                self.note_preference(device, score)
            }
            _ => self.report_error(
                "bad-crm",
                score,
                format!("`{}` is not a valid score", score.text),
                "write -inf: followed by the node",
            ),
        }
    }

    fn note_preference(&mut self, device: &Name, at: &Name) {
        let title = format!("this `location` has no effect: any node that needs `{}` uses it directly", device.text);
        self.report.push(note("replaced", at.range.clone(), title));
    }

    fn read_location_rules(&mut self, model: &Model, at: &Name, id: &Name, device: &Name) {
        let Some(position) = self.find_device(device) else { return };
        let found = model.constraints.iter().find(|constraint| constraint.id().range == id.range);
        let Some(Constraint::Location(location)) = found else {
            let help = "write: location ID DEVICE -inf: NODE, for a node that cannot use the device";
            return self.report_error("bad-crm", at, "this location of a fence device is invalid".to_owned(), help);
        };

        let nodes = &self.file.cluster.nodes;
        let names: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
        let (banned, has_more) = model.fixed_bans(location, &names);
        if has_more {
            let title =
                format!("a rule on run-time attributes or dates does not keep a node from using `{}`", device.text);
            let help = "to exclude a node, write: location ID DEVICE -inf: NODE";
            self.report.push(warning("no-effect", id.range.clone(), title).help(help));
        } else if banned.is_empty() {
            return self.note_preference(device, id);
        }
        self.file.fence_devices[position].device.barred.extend(banned.into_iter().map(|node| nodes[node].clone()));
    }
}
