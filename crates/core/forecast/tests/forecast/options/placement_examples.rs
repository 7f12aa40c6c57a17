//! The configurations for options that select nodes: those of fence devices, node health and `clone-min`.

use crate::options::examples::template;
use hearth_crm::{OptionContext, OptionRow};

/// Returns a value for an obeyed option, and a configuration in which it makes a difference.
pub fn example_for(row: &OptionRow) -> Option<(&'static str, String)> {
    let plain = template(row.context);
    let health = |colour: &str, more: &str| format!("node a attributes #health-disk={colour}\nnode b\n{plain}{more}");
    Some(match (row.context, row.names[0]) {
        (OptionContext::Fence, "pcmk_host_check") => ("", plain.replace("a,b", "a")),
        (OptionContext::FenceMeta, "target-role") => ("", plain),
        (OptionContext::Property, "node-health-strategy") => ("", health("red", "")),
        (OptionContext::Property, "node-health-base") => ("-5", health("green", " node-health-strategy=progressive")),
        (OptionContext::Property, "node-health-red") => ("5", health("red", " node-health-strategy=progressive")),
        (OptionContext::Property, name @ ("node-health-green" | "node-health-yellow")) => {
            ("-5", health(&name["node-health-".len()..], " node-health-strategy=progressive"))
        }
        (OptionContext::Resource, "allow-unhealthy-nodes") => {
            ("true", health("red", "\nlocation l x 5: a\nproperty node-health-strategy=only-green"))
        }
        (OptionContext::Resource, "hearth-needs*" | "hearth-prefers*") => ("process:nginx", plain),
        (OptionContext::Resource, "hearth-notify*" | "hearth-ready*" | "hearth-files*") => ("/bin/true", plain),
        (OptionContext::Resource, "hearth-probe*") => ("61000", plain),
        (OptionContext::Resource, "hearth-assigned*") => (
            "/bin/true",
            format!(
                "primitive ip IPaddr2 params ip=10.0.0.50 cidr_netmask=24 nic=eth0 meta {{}}\n{}",
                plain.replace("{}", "")
            ),
        ),
        (OptionContext::Node, "#health*") => ("red", format!("{plain}\nproperty node-health-strategy=only-green")),
        (OptionContext::Node, "master-*") => ("-5", format!("{plain}\nms c x")),
        (OptionContext::Clone, "clone-min") => ("3", format!("{plain}\nprimitive y Dummy\norder o Mandatory: c y")),
        (OptionContext::Clone, "clone-node-max") => ("2", format!("{plain} globally-unique=true clone-max=4")),
        _ => return None,
    })
}
