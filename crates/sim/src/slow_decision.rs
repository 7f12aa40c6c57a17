//! Simulates a daemon that is busy with a long decision. It handles no inputs and emits no outputs, but its last
//! heartbeat is repeated (R-MEM-10).

use crate::act::Act;
use crate::layout::us;
use crate::mutant::Mutant;
use crate::world::Simulator;
use hearth_controller::{Output, Repeater};
use hearth_types::LinkId;
use hearth_wire::Message;
use std::time::Duration;

impl Simulator {
    /// Keeps a daemon busy for `duration`, beginning right after its next heartbeat. The acts in `meanwhile` are
    /// applied just before the end.
    ///
    /// # Panics
    /// Panics if the node has no responsive daemon.
    pub fn simulate_slow_decision(&mut self, node: usize, duration: Duration, meanwhile: &[Act]) {
        let timing = self.site.hosts[node].config.cluster.timing;
        let saved_outputs = self.outputs.replace(Vec::new());
        let (version, heartbeat) = loop {
            assert!(self.site.hosts[node].is_responsive(), "the node should have a responsive daemon");
            self.run(us(10));
            let sent = self.outputs.iter().flatten().find_map(|(_, sender, output)| match output {
                Output::Send { version, message: Message::Heartbeat(heartbeat), .. } if *sender == node => {
                    Some((*version, heartbeat.clone()))
                }
                _ => None,
            });
            if let Some(sent) = sent {
                break sent;
            }
        };
        self.outputs = saved_outputs;

        let (mut repeater, end) = (Repeater::default(), self.site.now + duration);
        repeater.admit_heartbeat(self.site.now, &timing, version, &heartbeat);
        self.act(&Act::Freeze(node));
        while let Some(due) = repeater.next_repeat_at().filter(|due| *due < end) {
            self.run(due.since(self.site.now));
            let Some((version, heartbeat)) = repeater.repeat_heartbeat(self.site.now) else { continue };
            for link in 0..self.site.hosts[node].path_links.len() {
                self.send_message(node, LinkId(link as u8), version, Message::Heartbeat(heartbeat.clone()));
            }
        }

        self.run(end.since(self.site.now));
        meanwhile.iter().for_each(|act| self.act(act));
        if let Some(report) =
            repeater.take_repetition_notice().filter(|_| self.site.mutant != Some(Mutant::HidesRepeatedHeartbeats))
        {
            self.site.hosts[node].frozen = false;
            self.feed_input(node, report);
            self.site.hosts[node].frozen = true;
        }
        self.act(&Act::Thaw(node));
    }
}
