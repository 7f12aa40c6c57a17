//! The configurations in which options are tested. `{}` is the placeholder for the option.
//!
//! In each dry run `x` crashes on node a, then its parameter `level` changes and `y` gets a score of 50 for node b.

use hearth_crm::{Context, OptionRow, Values};

const X: &str = "primitive x Dummy params level=1";
const Y: &str = "primitive y Dummy";
const DEVICE: &str = "primitive f stonith:fence_pdu params pcmk_host_list=a,b";

/// Returns a configuration with a placeholder for any option of this context.
pub fn template(context: Context) -> String {
    match context {
        Context::Resource => format!("{X} meta {{}}\n{Y}"),
        Context::Group => format!("{X}\n{Y}\ngroup g x y meta {{}}"),
        Context::Clone => format!("{X}\nclone c x meta {{}}"),
        Context::Action => format!("{X} {{}}"),
        // The default monitor has this interval, so it makes no difference whether the operation is dropped.
        Context::Operation => format!("{X} op monitor interval=10 {{}}"),
        Context::OperationDefaults => format!("{X}\nop_defaults {{}}"),
        Context::Property => format!("{X}\n{Y}\nproperty {{}}"),
        Context::Node => format!("node a attributes {{}}\nnode b\n{X}\n{Y}"),
        Context::Location => format!("{X}\n{Y}\nlocation l y {{}} 10: a"),
        Context::Colocation => format!("{X}\n{Y}\ncolocation c inf: x y {{}}"),
        Context::Order => format!("{X}\n{Y}\norder o x y {{}}"),
        Context::Set => format!("{X}\n{Y}\nprimitive z Dummy\norder o Mandatory: ( x y {{}} ) z"),
        Context::Rule => format!("{X}\nlocation l x rule -inf: defined rack {{}}"),
        Context::Fence => format!("{X}\n{DEVICE} {{}}"),
        Context::FenceMeta => format!("{X}\n{DEVICE} meta {{}}"),
    }
}

/// Returns a value for an obeyed option, and a configuration in which it makes a difference.
pub fn example_for(row: &OptionRow) -> Option<(&'static str, String)> {
    let keyword = if let Values::Keywords(keywords) = row.values { keywords[0] } else { "" };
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
        (Context::Resource, "target-role", "Stopped") => ("", plain),
        (Context::Resource, "target-role", "Unpromoted") => ("", format!("{X}\nms c x meta {{}}")),
        (Context::Resource, "target-role", _) => ("", with("rsc_defaults target-role=Stopped")),
        (Context::Resource, "is-managed", _) => ("false", plain),
        (Context::Resource, "maintenance" | "stateless", _) => ("true", plain),
        (Context::Resource, "priority", _) => ("-5", plain),
        (Context::Resource, "resource-stickiness", _) => ("100", format!("{Y} meta {{}}")),
        (Context::Resource, "migration-threshold" | "failure-timeout", _) => ("1", plain),
        (Context::Resource, "allow-migrate", _) => ("true", format!("{Y} meta {{}}")),
        (Context::Resource, "multiple-active", "stop_unexpected") => ("", with("rsc_defaults multiple-active=block")),
        (Context::Resource, "multiple-active", _) => ("", plain),
        (Context::Clone, "clone-max", _) => ("1", plain),
        (Context::Clone, "promoted-max", _) => ("2", format!("{X}\nms c x meta {{}}")),
        (Context::Clone, "promotable" | "interleave" | "ordered" | "notify" | "globally-unique", _) => ("true", plain),
        (Context::Action, "monitor" | "reload", _) => ("", plain),
        (Context::Action, "start", _) => ("", format!("{X} {{}}\nms c x meta notify=true")),
        (Context::Action, "migrate_to", _) => ("", format!("{Y} meta allow-migrate=true {{}}")),
        (Context::Operation, "interval", _) => ("3", format!("{X} op monitor {{}}")),
        (Context::Operation, "timeout" | "start-delay" | "OCF_CHECK_LEVEL", _) => ("7", plain),
        (Context::Operation, "enabled", _) => ("false", plain),
        (Context::Operation, "role", "Promoted") => ("", promotable(&format!("{X} op monitor interval=3 {{}}"))),
        (Context::Operation, "role", _) => ("", promotable(&format!("{X} op monitor interval=3 role=Promoted {{}}"))),
        (Context::Operation, "on-fail", "restart") => ("", with("op_defaults on-fail=block")),
        (Context::Operation, "on-fail", "demote") => ("", promotable(&plain) + "\nop_defaults on-fail=block"),
        (Context::Operation, "on-fail", _) => ("", with(DEVICE)),
        (Context::Property, "maintenance-mode" | "stop-all-resources", _) => ("true", plain),
        (Context::Property, "symmetric-cluster" | "is-managed-default", _) => ("false", plain),
        (Context::Property, "default-resource-stickiness", _) => ("100", format!("{Y}\nproperty {{}}")),
        (Context::Property, "default-action-timeout", _) => ("77", plain),
        (Context::Property, "placement-strategy", "default") => ("", capacities("placement-strategy=minimal")),
        (Context::Property, "placement-strategy", _) => ("", capacities("")),
        (Context::Property, "stonith-action" | "stonith-timeout", _) => ("77", with(DEVICE)),
        (Context::Node, "standby" | "maintenance", _) => ("true", plain),
        (Context::Location, "role", "Promoted") => ("", format!("{X}\nms c x\nlocation l c {{}} -inf: a")),
        (Context::Location, "role", _) => ("", format!("{X}\nms c x\nlocation l c role=Promoted {{}} -inf: a")),
        (Context::Location, "resource-discovery", _) => ("", plain),
        (Context::Order, "kind", "Mandatory") => ("", format!("{X}\n{Y}\norder o Optional: x y {{}}")),
        (Context::Order, "kind" | "score", _) => ("0", plain),
        (Context::Order, "symmetrical", _) => ("false", format!("{Y}\n{X}\norder o y x {{}}")),
        (Context::Set, "sequential", _) => ("true", plain),
        (Context::Set, "require-all", _) => ("false", with("location off y -inf: a\nlocation away y -inf: b")),
        (Context::Rule, ..) => ("", plain),
        (Context::Fence, "pcmk_host_list", _) => {
            ("b", format!("{X}\nprimitive f stonith:fence_pdu params pcmk_host_map=a:1 {{}}"))
        }
        (Context::Fence, "pcmk_host_map", _) => ("a:1", plain),
        (Context::Fence, "pcmk_reboot_action", _) => ("off", plain),
        (Context::Fence, ..) => ("7", plain),
        _ => return None,
    })
}
