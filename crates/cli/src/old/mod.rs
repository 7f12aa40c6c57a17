//! The old names, called through links to this file: what they print and how they exit is an interface that scripts use
//! (docs/cli.md says where ours differ).

mod belief;
pub(crate) mod cibadmin;
pub(crate) mod cl_status;
pub(crate) mod crm_mon;
pub(crate) mod hand_over;
mod monitor;
mod xml;
mod xpath;

/// The manual pages of the old names: name, section, one line, and the text.
pub(crate) fn pages() -> [(&'static str, u8, &'static str, &'static str); 7] {
    [
        ("cl_status", 1, "query the state of the cluster and its nodes", cl_status::HELP),
        ("hb_standby", 1, "move groups away from this node", hand_over::STANDBY_HELP),
        ("hb_takeover", 1, "move groups to this node", hand_over::TAKEOVER_HELP),
        ("crm", 8, "configure and manage the cluster", crate::crm::HELP),
        ("crm_resource", 8, "manage one resource", crate::crm::RESOURCE_HELP),
        ("crm_mon", 8, "watch the cluster", crm_mon::HELP),
        ("cibadmin", 8, "print the cluster's configuration and state", cibadmin::HELP),
    ]
}
