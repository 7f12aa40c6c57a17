//! Emulates the tools of Heartbeat and Pacemaker, which are installed as links to this program. Scripts depend on their
//! output and exit codes; docs/reference/cli.md lists the differences from the originals.

pub(crate) mod cibadmin;
pub(crate) mod cl_status;
pub(crate) mod crm_mon;
pub(crate) mod handover;
pub(crate) mod heartbeat;
mod heartbeat_status;
mod status_xml;
mod xml;
mod xpath;

/// Returns the manual pages of the emulated tools: name, section, one-line summary and text.
pub(crate) fn manual_pages() -> [(&'static str, u8, &'static str, &'static str); 7] {
    [
        ("cl_status", 1, "query the state of the cluster and its nodes", cl_status::CL_STATUS_HELP),
        ("hb_standby", 1, "move groups away from this node", handover::STANDBY_HELP),
        ("hb_takeover", 1, "move groups to this node", handover::TAKEOVER_HELP),
        ("crm", 8, "configure and manage the cluster", crate::crm::CRM_HELP),
        ("crm_resource", 8, "manage one resource", crate::crm::CRM_RESOURCE_HELP),
        ("crm_mon", 8, "watch the cluster", crm_mon::CRM_MON_HELP),
        ("cibadmin", 8, "print the cluster's configuration and state", cibadmin::CIBADMIN_HELP),
    ]
}
