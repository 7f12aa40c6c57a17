//! Recognises acts that would change nothing, such as killing a daemon that is not running or cutting a link that is
//! already cut.

use crate::act::Act;
use crate::world::Simulator;
use hearth_types::ResourceId;

impl Simulator {
    /// Returns true if an act would currently change nothing: no node, link or disk, no input of a daemon, and no later
    /// random number.
    ///
    /// The result is true only in obvious cases. A command to a daemon that is not running merely uses up a token. The
    /// checkers would still observe such an act, but it can only make them more lenient, so omitting it hides no
    /// violation.
    pub fn is_no_op(&self, act: &Act) -> bool {
        let host = |node: &usize| &self.site.hosts[*node];
        let is_cut = |from: usize, to: usize, link: usize| self.site.network.cut.contains(&(from, to, link));
        if self.site.mutant.is_some() {
            return false;
        }

        match act {
            Act::Start(node) => host(node).controller.is_some() || host(node).paused_at.is_some(),
            Act::Kill(node) | Act::Stop(node) => host(node).controller.is_none(),
            Act::Freeze(node) => host(node).controller.is_none() || host(node).frozen,
            Act::Thaw(node) => !host(node).frozen,
            // A node without power has already lost everything that a power loss destroys.
            Act::PowerOff(node) => !host(node).powered,
            Act::LoseState(node) => {
                let disk = &host(node).disk;
                let is_empty = disk.state.is_none() && disk.log.is_empty();
                host(node).controller.is_none() && is_empty && self.site.excuses.state_was_lost
            }
            Act::ResourceDies { node, resource } => !host(node).kernel.is_running(&ResourceId::from(resource.as_str())),
            Act::Pull { node, link } => !host(node).plugged[*link],
            Act::Cut { from, to, link } => is_cut(*from, *to, *link),
            Act::Split(side) => {
                let links = 0..self.site.layout.links.len();
                let others = self.site.nodes().filter(|other| !side.contains(other));
                let mut pairs = others.flat_map(|other| side.iter().map(move |member| (*member, other)));
                pairs.all(|(member, other)| {
                    links.clone().all(|link| is_cut(member, other, link) && is_cut(other, member, link))
                })
            }
            _ => false,
        }
    }
}
