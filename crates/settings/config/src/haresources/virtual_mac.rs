//! Validates `VirtualMAC::NAME::PARENT::MAC`.

use super::{ResourceDraft, ResourceReader, subspan};
use crate::address::missing_interface_diagnostic;
use crate::lex::Word;
use crate::report::{error, warning};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use hearth_types::{AgentClass, ResourceKind, VirtualMac};

impl ResourceReader<'_> {
    /// Builds a virtual MAC. Its class, kind and keys are those of a script, so that daemons of all releases compute the same
    /// digest, and an upgrade restarts nothing.
    pub(super) fn build_virtual_mac(&mut self, word: &Word<'_>, args: Vec<String>) -> Option<ResourceDraft> {
        let spec = match VirtualMac::parse(&args) {
            Ok(spec) => spec,
            Err(reason) => {
                let form = "write VirtualMAC::NAME::PARENT::MAC, as in VirtualMAC::vmac51::eth0::00:00:5e:00:01:33";
                self.report.push(error("bad-virtual-mac", word.span.clone(), reason.to_string()).help(form));
                return None;
            }
        };

        if self.runs_resources && !self.has_interface(&spec.parent) {
            let span = subspan(word, word.text.rfind(&spec.parent), &spec.parent);
            self.report.push(missing_interface_diagnostic(span, &spec.parent, self.environment));
        }

        let conflicts =
            |other: &&VirtualMac| other.name == spec.name || (&other.parent, other.mac) == (&spec.parent, spec.mac);
        if let Some(other) = self.virtual_macs.iter().find(conflicts) {
            let title = format!("the virtual MAC {} is already defined with the same name or MAC address", other.name);
            let conflict =
                warning("virtual-mac-twice", word.span.clone(), title).label("these two will disturb each other");
            self.report.push(conflict.help("give each virtual MAC its own name and MAC address"));
        }

        self.virtual_macs.push(spec);
        let (agent, exclusive_objects) = (VirtualMac::AGENT.into(), BTreeSet::new());
        Some(ResourceDraft { class: AgentClass::Heartbeat, agent, args, kind: ResourceKind::Script, exclusive_objects })
    }

    /// Returns true if this node has the interface, or an earlier resource creates it.
    pub(super) fn has_interface(&self, name: &str) -> bool {
        self.environment.interface(name).is_some() || self.virtual_macs.iter().any(|mac| mac.name == name)
    }
}
