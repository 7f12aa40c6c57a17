//! The carriers of the hosts' interfaces. A cable to a switch affects only its own host, and a direct cable affects both.

use crate::layout::{DIRECT_CABLE, ms};
use crate::mutant::Mutant;
use crate::queue::SimEvent;
use crate::world::Simulator;
use hearth_controller::{Carrier, Input};
use std::time::Duration;

/// The times after a reset at which the firmware raises the link, drops it, and the kernel raises it again.
const BOOT_FLAPS: [(Duration, bool); 3] = [(ms(150), true), (ms(400), false), (ms(650), true)];

impl Simulator {
    /// Plugs in or pulls a host's end of a cable.
    pub(crate) fn set_plugged(&mut self, node: usize, link: usize, is_plugged: bool) {
        let host = &mut self.site.hosts[node];
        if std::mem::replace(&mut host.plugged[link], is_plugged) == is_plugged {
            return;
        }
        host.carrier_flaps += u32::from(is_plugged);
        match self.site.layout.is_direct_cable(link) {
            true => self.update_direct_cable(),
            false => self.set_carrier(node, link, is_plugged),
        }
    }

    /// Adapts the carriers of the direct cable, if there is one, after a change of the power or of a plug.
    pub(crate) fn update_direct_cable(&mut self) {
        if self.site.layout.direct_cable {
            self.set_direct_carrier(self.site.hosts.iter().all(|host| host.powered));
        }
    }

    /// Lets the direct cable flap while `node` is booting after a reset.
    pub(crate) fn schedule_boot_flaps(&mut self, node: usize) {
        if !self.site.layout.direct_cable {
            return;
        }
        for (delay, is_up) in BOOT_FLAPS {
            self.schedule(delay, SimEvent::BootFlap { node, is_up });
        }
    }

    pub(crate) fn on_boot_flap(&mut self, node: usize, is_up: bool) {
        if !self.site.hosts[node].powered {
            self.set_direct_carrier(is_up && self.site.hosts[1 - node].powered);
        }
    }

    pub(crate) fn report_carrier(&mut self, node: usize, link: usize) {
        let Some(interface) = self.site.layout.interface(link) else { return };
        let carrier = if self.site.hosts[node].carrier[link] { Carrier::Up } else { Carrier::Down };
        self.feed_input(node, Input::CarrierChanged { interface, carrier });
    }

    fn set_direct_carrier(&mut self, has_signal: bool) {
        let is_up = has_signal && self.site.hosts.iter().all(|host| host.plugged[DIRECT_CABLE]);
        self.site.nodes().for_each(|node| self.set_carrier(node, DIRECT_CABLE, is_up));
    }

    fn set_carrier(&mut self, node: usize, link: usize, is_up: bool) {
        let has_changed = std::mem::replace(&mut self.site.hosts[node].carrier[link], is_up) != is_up;
        if has_changed && (is_up || self.site.mutant != Some(Mutant::HidesCarrier)) {
            self.report_carrier(node, link);
        }
    }
}
