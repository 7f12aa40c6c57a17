//! The instances and promoted roles of clones, and their encoding in ids.
//!
//! The cluster state stores each of them as an ordinary [`ResourceSpec`], with a suffix in its id and `CRM_meta_*`
//! arguments. Released versions depend on that format. Only this module builds and splits the ids, and only
//! [`arguments`] writes and reads the arguments.

pub mod arguments;

use crate::{GroupSpec, ResourceId, ResourceSpec};
use alloc::format;
use alloc::string::String;
use arguments::CloneOptions;
use core::ops::Range;

/// Identifies which clone instance or promoted role an id refers to, if any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Instance<'a> {
    /// The whole resource or group, which is not cloned.
    Single,
    /// The instance of a clone on the named node: `cache@alpha`.
    OnNode(&'a str),
    /// An instance of a clone of which a node may run several: `worker@3`. It is exclusive, and fails over like a primitive.
    Numbered(usize),
    /// A promoted role, counted from 0: `cache:promoted`, `cache:promoted2`. Its start promotes, and its stop demotes (R-TAKE-3).
    Promoted(usize),
}

impl<'a> Instance<'a> {
    /// Splits an id into the configured name and the instance, for callers that have no [`ResourceSpec`].
    ///
    /// The id alone is ambiguous: `worker@3` and the systemd unit `getty@tty1` are both returned as [`Instance::OnNode`].
    pub fn split(id: &'a str) -> (&'a str, Instance<'a>) {
        match id.rsplit_once(":promoted") {
            Some((name, number)) if number.bytes().all(|byte| byte.is_ascii_digit()) => {
                (name, Instance::Promoted(number.parse::<usize>().map_or(0, |number| number.saturating_sub(1))))
            }
            _ => id.rsplit_once('@').map_or((id, Instance::Single), |(name, node)| (name, Instance::OnNode(node))),
        }
    }

    /// Returns the id of this instance of the resource or group `name`.
    pub fn id<Id: From<String>>(self, name: &str) -> Id {
        Id::from(match self {
            Instance::Single => name.into(),
            Instance::OnNode(node) => format!("{name}@{node}"),
            Instance::Numbered(number) => format!("{name}@{number}"),
            Instance::Promoted(0) => format!("{name}:promoted"),
            Instance::Promoted(number) => format!("{name}:promoted{}", number + 1),
        })
    }

    /// Returns a range of ids for looking up the instances of a primitive. The range covers all promoted roles if
    /// `promoted` is true, and all clone instances otherwise. It may also contain the ids of other resources.
    pub fn id_range(primitive: &str, promoted: bool) -> Range<ResourceId> {
        // The end is the start with its last character incremented.
        let (start, end) = if promoted { (":promoted", ":promotee") } else { ("@", "A") };
        [primitive, start].concat().into()..[primitive, end].concat().into()
    }

    /// Returns true for a promoted role.
    pub fn is_promoted(self) -> bool {
        matches!(self, Instance::Promoted(_))
    }
}

impl ResourceSpec {
    /// Returns an instance of this primitive. `number` is its position in the clone, which a promoted role does not have.
    #[must_use]
    pub fn to_instance(&self, instance: Instance<'_>, number: usize, options: &CloneOptions) -> ResourceSpec {
        let mut spec = self.clone();
        spec.id = instance.id(self.id.as_str());
        spec.exclusive_objects = match instance {
            Instance::Single => return spec,
            Instance::OnNode(_) => [].into(),
            // A numbered instance or a promoted role is exclusive, so it is active on at most one node (R-TAKE-3).
            Instance::Numbered(_) | Instance::Promoted(_) => [spec.id.as_str().into()].into(),
        };

        spec.args.extend(options.encode((!instance.is_promoted()).then_some(number)));
        spec
    }

    /// Returns the clone instance or promoted role that this resource represents.
    pub fn instance(&self) -> Instance<'_> {
        if !self.is_cloned() {
            return Instance::Single;
        }

        match Instance::split(self.id.as_str()).1 {
            // When the agent is called for a promoted role, the request carries the id of the local clone instance
            // instead of the role's id.
            Instance::Single | Instance::OnNode(_) if self.is_promoted_role() => Instance::Promoted(0),
            Instance::OnNode(suffix) if !self.exclusive_objects.is_empty() => {
                suffix.parse().map_or(Instance::Single, Instance::Numbered)
            }
            instance => instance,
        }
    }

    /// Returns the name that the configuration gives the resource. All instances and roles of a clone share it.
    pub fn primitive(&self) -> &str {
        if self.is_cloned() { Instance::split(self.id.as_str()).0 } else { self.id.as_str() }
    }

    /// Returns true for an [`Instance::Numbered`].
    pub fn is_numbered(&self) -> bool {
        matches!(self.instance(), Instance::Numbered(_))
    }

    /// Returns true if this resource is the clone instance of a node other than `node`. Probing it on `node` would
    /// wrongly report the state of that node's instance.
    pub fn belongs_to_other_node(&self, node: &str) -> bool {
        self.exclusive_objects.is_empty()
            && matches!(self.instance(), Instance::OnNode(instance_node) if instance_node != node)
    }

    /// Returns true if the resource runs on one node, but may start elsewhere while a lost node could still be running it.
    pub fn is_stateless(&self) -> bool {
        self.exclusive_objects.is_empty() && !self.is_cloned()
    }
}

impl GroupSpec {
    /// Returns the name that the configuration gives the group or its clone.
    pub fn configured_name(&self) -> &str {
        self.clone_role().map_or(self.id.as_str(), |(clone, _)| clone)
    }

    /// Returns the clone of the group and whether the group is its promoted role, or `None` if it belongs to no clone.
    pub fn clone_role(&self) -> Option<(&str, bool)> {
        self.resources.first().filter(|first| first.is_cloned())?;
        let (clone, instance) = Instance::split(self.id.as_str());
        Some((clone, instance.is_promoted()))
    }

    /// Returns true if the group is an instance of a clone, and not a promoted role.
    pub fn is_instance(&self) -> bool {
        self.resources.iter().any(|resource| resource.is_cloned() && !resource.is_promoted_role())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentClass, OnStopFail, OpTimeouts, ResourceKind};

    fn primitive(id: &str) -> ResourceSpec {
        ResourceSpec {
            id: id.into(),
            class: AgentClass::Heartbeat,
            agent: "ocf:heartbeat:redis".into(),
            args: ["port=1".into()].into(),
            kind: ResourceKind::Script,
            exclusive_objects: [id.into()].into(),
            timeouts: OpTimeouts::default(),
            monitor: None,
            on_stop_fail: OnStopFail::Block,
            probe_before_add: true,
            is_declared_data: false,
        }
    }

    #[test]
    fn instance_ids_keep_their_released_format_and_round_trip() {
        for (instance, id) in [
            (Instance::Single, "cache"),
            (Instance::OnNode("alpha"), "cache@alpha"),
            (Instance::OnNode("3"), "cache@3"),
            (Instance::Numbered(3), "cache@3"),
            (Instance::Promoted(0), "cache:promoted"),
            (Instance::Promoted(1), "cache:promoted2"),
        ] {
            let spec = primitive("cache").to_instance(instance, 3, &CloneOptions::default());
            assert_eq!((spec.id.as_str(), spec.primitive(), spec.instance()), (id, "cache", instance));
            assert!(spec.configured_args().eq(["port=1"].iter()));
            let is_in_range = |promoted| Instance::id_range("cache", promoted).contains(&spec.id);
            assert_eq!(is_in_range(true), instance.is_promoted());
            assert_eq!(is_in_range(false), spec.is_cloned() && !instance.is_promoted());
        }
    }

    #[test]
    fn a_name_that_resembles_an_instance_is_not_one() {
        for id in ["systemd:getty@tty1", "a:promoted", "a:promoted-by-hand"] {
            assert_eq!((primitive(id).primitive(), primitive(id).instance()), (id, Instance::Single));
        }
        assert_eq!(Instance::split("a:promoted-by-hand"), ("a:promoted-by-hand", Instance::Single));
    }
}
