//! The configurations in which options are tested. `{}` is the placeholder for the option.
//!
//! In each dry run `x` crashes on node a, then its parameter `level` changes and `y` gets a score of 50 for node b.

use hearth_crm::{OptionContext, OptionRow, OptionValues};

const X: &str = "primitive x Dummy params level=1";
const Y: &str = "primitive y Dummy";
const FENCE_DEVICE: &str = "primitive f stonith:fence_pdu params pcmk_host_list=a,b";

/// Returns a configuration with a placeholder for any option of this context.
pub fn template(context: OptionContext) -> String {
    match context {
        OptionContext::Resource => format!("{X} meta {{}}\n{Y}"),
        OptionContext::Group => format!("{X}\n{Y}\ngroup g x y meta {{}}"),
        OptionContext::Clone => format!("{X}\nclone c x meta {{}}"),
        OptionContext::Action => format!("{X} {{}}"),
        // The default monitor has this interval, so it makes no difference whether the operation is dropped.
        OptionContext::Operation => format!("{X} op monitor interval=10 {{}}"),
        OptionContext::OperationDefaults => format!("{X}\nop_defaults {{}}"),
        OptionContext::Property => format!("{X}\n{Y}\nproperty {{}}"),
        OptionContext::Node => format!("node a attributes {{}}\nnode b\n{X}\n{Y}"),
        OptionContext::Location => format!("{X}\n{Y}\nlocation l y {{}} 10: a"),
        OptionContext::Colocation => format!("{X}\n{Y}\ncolocation c inf: x y {{}}"),
        OptionContext::Order => format!("{X}\n{Y}\norder o x y {{}}"),
        OptionContext::Set => format!("{X}\n{Y}\nprimitive z Dummy\norder o Mandatory: ( x y {{}} ) z"),
        OptionContext::Rule => format!("{X}\nlocation l x rule -inf: defined rack {{}}"),
        OptionContext::Fence => format!("{X}\n{FENCE_DEVICE} {{}}"),
        OptionContext::FenceMeta => format!("{X}\n{FENCE_DEVICE} meta {{}}"),
    }
}

/// Returns a value for an obeyed option, and a configuration in which it makes a difference.
pub fn example_for(row: &OptionRow) -> Option<(&'static str, String)> {
    let keyword = if let OptionValues::Keywords(keywords) = row.values { keywords[0] } else { "" };
    let plain = template(row.context);
    let with = |more: &str| format!("{plain}\n{more}");
    let promotable = |primitive: &str| format!("{primitive}\nms c x");
    let capacities = |before: &str| {
        format!(
            "node a utilization cpu=1\nnode b utilization cpu=9\n{X} utilization cpu=2\n{Y} utilization cpu=2\n\
             property {before} {{}}"
        )
    };
    Some(match (row.context, row.names[0], keyword) {
        (OptionContext::Resource, "target-role", "Stopped") => ("", plain),
        (OptionContext::Resource, "target-role", "Unpromoted") => ("", format!("{X}\nms c x meta {{}}")),
        (OptionContext::Resource, "target-role", _) => ("", with("rsc_defaults target-role=Stopped")),
        (OptionContext::Resource, "is-managed", _) => ("false", plain),
        (OptionContext::Resource, "maintenance" | "stateless" | "data", _) => ("true", plain),
        (OptionContext::Resource, "priority", _) => ("-5", plain),
        (OptionContext::Resource, "resource-stickiness", _) => ("100", format!("{Y} meta {{}}")),
        (OptionContext::Resource, "migration-threshold" | "failure-timeout", _) => ("1", plain),
        (OptionContext::Resource, "allow-migrate", _) => ("true", format!("{Y} meta {{}}")),
        (OptionContext::Resource, "multiple-active", "stop_unexpected") => {
            ("", with("rsc_defaults multiple-active=block"))
        }
        (OptionContext::Resource, "multiple-active", _) => ("", plain),
        (OptionContext::Clone, "clone-max", _) => ("1", plain),
        (OptionContext::Clone, "promoted-max", _) => ("2", format!("{X}\nms c x meta {{}}")),
        (OptionContext::Clone, "promotable" | "interleave" | "ordered" | "notify" | "globally-unique", _) => {
            ("true", plain)
        }
        (OptionContext::Action, "monitor" | "reload", _) => ("", plain),
        (OptionContext::Action, "start", _) => ("", format!("{X} {{}}\nms c x meta notify=true")),
        (OptionContext::Action, "migrate_to", _) => ("", format!("{Y} meta allow-migrate=true {{}}")),
        (OptionContext::Operation, "interval", _) => ("3", format!("{X} op monitor {{}}")),
        (OptionContext::Operation, "timeout" | "start-delay" | "OCF_CHECK_LEVEL", _) => ("7", plain),
        (OptionContext::Operation, "enabled", _) => ("false", plain),
        (OptionContext::Operation, "role", "Promoted") => ("", promotable(&format!("{X} op monitor interval=3 {{}}"))),
        (OptionContext::Operation, "role", _) => {
            ("", promotable(&format!("{X} op monitor interval=3 role=Promoted {{}}")))
        }
        (OptionContext::Operation, "on-fail", "restart") => ("", with("op_defaults on-fail=block")),
        (OptionContext::Operation, "on-fail", "demote") => ("", promotable(&plain) + "\nop_defaults on-fail=block"),
        (OptionContext::Operation, "on-fail", _) => ("", with(FENCE_DEVICE)),
        (OptionContext::Property, "maintenance-mode" | "stop-all-resources", _) => ("true", plain),
        (OptionContext::Property, "symmetric-cluster" | "is-managed-default", _) => ("false", plain),
        (OptionContext::Property, "default-resource-stickiness", _) => ("100", format!("{Y}\nproperty {{}}")),
        (OptionContext::Property, "default-action-timeout", _) => ("77", plain),
        (OptionContext::Property, "placement-strategy", "default") => ("", capacities("placement-strategy=minimal")),
        (OptionContext::Property, "placement-strategy", _) => ("", capacities("")),
        (OptionContext::Property, "stonith-action" | "stonith-timeout" | "priority-fencing-delay", _) => {
            ("77", with(FENCE_DEVICE))
        }
        (OptionContext::Node, "standby" | "maintenance", _) => ("true", plain),
        (OptionContext::Location, "role", "Promoted") => ("", format!("{X}\nms c x\nlocation l c {{}} -inf: a")),
        (OptionContext::Location, "role", _) => ("", format!("{X}\nms c x\nlocation l c role=Promoted {{}} -inf: a")),
        (OptionContext::Location, "resource-discovery", _) => ("", plain),
        (OptionContext::Order, "kind", "Mandatory") => ("", format!("{X}\n{Y}\norder o Optional: x y {{}}")),
        (OptionContext::Order, "kind" | "score", _) => ("0", plain),
        (OptionContext::Order, "symmetrical", _) => ("false", format!("{Y}\n{X}\norder o y x {{}}")),
        (OptionContext::Set, "sequential", _) => ("true", plain),
        (OptionContext::Set, "require-all", _) => ("false", with("location off y -inf: a\nlocation away y -inf: b")),
        (OptionContext::Rule, ..) => ("", plain),
        (OptionContext::Fence, "pcmk_host_list", _) => {
            ("b", format!("{X}\nprimitive f stonith:fence_pdu params pcmk_host_map=a:1 {{}}"))
        }
        (OptionContext::Fence, "pcmk_host_map", _) => ("a:1", plain),
        (OptionContext::Fence, "pcmk_reboot_action", _) => ("off", plain),
        (OptionContext::Fence, ..) => ("7", plain),
        _ => return None,
    })
}
