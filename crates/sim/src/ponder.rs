//! A daemon whose decision takes long: it hears nothing and orders nothing, and its last heartbeat is repeated (R-MEM-10).

use crate::act::Act;
use crate::layout::us;
use crate::mutant::Mutant;
use crate::world::World;
use hearth_controller::{Output, Repeater};
use hearth_types::LinkId;
use hearth_wire::Message;
use std::time::Duration;

impl World {
    /// Right behind its next heartbeat a daemon begins to decide something, and has done so after `span`. `meanwhile` comes
    /// just before that end.
    ///
    /// # Panics
    /// No daemon beats there.
    pub fn ponder(&mut self, node: usize, span: Duration, meanwhile: &[Act]) {
        let timing = self.site.machines[node].config.cluster.timing;
        let kept = self.ordered.replace(Vec::new());
        let (version, heartbeat) = loop {
            assert!(self.site.machines[node].awake(), "a daemon runs there");
            self.run(us(10));
            let beat = self.ordered.iter().flatten().find_map(|(_, by, output)| match output {
                Output::Send { version, message: Message::Heartbeat(it), .. } if *by == node => {
                    Some((*version, it.clone()))
                }
                _ => None,
            });
            if let Some(beat) = beat {
                break beat;
            }
        };
        self.ordered = kept;
        let (mut repeater, end) = (Repeater::default(), self.site.now + span);
        repeater.lets_pass(self.site.now, &timing, version, &heartbeat);
        self.act(&Act::Freeze(node));
        while let Some(due) = repeater.due().filter(|due| *due < end) {
            self.run(due.since(self.site.now));
            let Some((version, heartbeat)) = repeater.repeat(self.site.now) else { continue };
            for link in 0..self.site.machines[node].media.len() {
                self.send(node, LinkId(link as u8), version, Message::Heartbeat(heartbeat.clone()));
            }
        }
        self.run(end.since(self.site.now));
        meanwhile.iter().for_each(|act| self.act(act));
        if let Some(told) = repeater.untold().filter(|_| self.site.mutant != Some(Mutant::RepeatsUntold)) {
            self.site.machines[node].frozen = false;
            self.feed(node, told);
            self.site.machines[node].frozen = true;
        }
        self.act(&Act::Thaw(node));
    }
}
