//! Converts the pages of docs/ into manual pages, because an installed node has no docs directory.

use super::markdown;
use roff::{Roff, roman};

/// A manual page that is made from a page of docs/, or from one of its sections.
#[derive(Debug)]
pub(crate) struct ManualPage {
    pub(crate) name: &'static str,
    pub(crate) section: u8,
    summary: &'static str,
    /// The path of the page below docs/. No two pages have the same file name.
    path: &'static str,
    /// The heading of the section to use, or `None` for the whole page.
    heading: Option<&'static str>,
    text: &'static str,
}

const fn file_format_page(name: &'static str, summary: &'static str) -> ManualPage {
    ManualPage {
        name,
        section: 5,
        summary,
        path: "reference/configuration.md",
        heading: Some(name),
        text: include_str!("../../../../../docs/reference/configuration.md"),
    }
}

macro_rules! guide_page {
    ($name:literal, $path:literal, $summary:literal) => {{
        let text = include_str!(concat!("../../../../../docs/", $path));
        ManualPage { name: $name, section: 7, summary: $summary, path: $path, heading: None, text }
    }};
}

/// All manual pages that are generated from docs/.
pub(crate) const MANUALS: &[ManualPage] = &[
    file_format_page("ha.cf", "nodes, heartbeats and failover of a Hearth cluster"),
    file_format_page("haresources", "what a Hearth cluster runs"),
    file_format_page("authkeys", "keys of a Hearth cluster"),
    file_format_page("resources.crm", "fence devices of a Hearth cluster in crm syntax"),
    guide_page!("hearth-guide", "guide.md", "from two machines to a pair in production"),
    guide_page!("hearth-by-hand", "how-to/by-hand.md", "writing the files of a cluster yourself"),
    guide_page!("hearth-concepts", "reference/concepts.md", "nodes, groups, leases and epochs"),
    guide_page!("hearth-security", "how-to/security.md", "authentication, encryption, permissions"),
    guide_page!("hearth-install", "how-to/install.md", "requirements and files"),
    guide_page!("hearth-systems", "reference/systems.md", "distributions and kernels"),
    guide_page!("hearth-ansible", "how-to/ansible.md", "installing and upgrading with Ansible"),
    guide_page!("hearth-network-tools", "how-to/network-tools.md", "network managers, firewalls, SELinux"),
    guide_page!("hearth-migration", "how-to/migration.md", "taking over a running cluster"),
    guide_page!("hearth-from-keepalived", "how-to/from-keepalived.md", "coming from keepalived"),
    guide_page!("hearth-from-pacemaker", "how-to/from-pacemaker.md", "coming from Pacemaker"),
    guide_page!("hearth-from-heartbeat", "how-to/from-heartbeat.md", "coming from Heartbeat"),
    guide_page!("hearth-data-safety", "how-to/data-safety.md", "protection against two owners and split-brain"),
    guide_page!("hearth-fencing", "how-to/fencing.md", "fence devices, watchdogs and shared disks"),
    guide_page!("hearth-services", "how-to/services.md", "proxies, databases, storage and containers"),
    guide_page!("hearth-load-balancing", "how-to/load-balancing.md", "virtual servers (LVS)"),
    guide_page!("hearth-addresses", "how-to/addresses.md", "clouds, routed networks, waiting clients"),
    guide_page!("hearth-operations", "how-to/operations.md", "moves, changes, backups"),
    guide_page!("hearth-procedures", "how-to/procedures.md", "replacing a node, losing the majority"),
    guide_page!("hearth-upgrade", "how-to/upgrade.md", "upgrades, downgrades and protocol versions"),
    guide_page!("hearth-containers", "how-to/containers.md", "running Hearth in a container"),
    guide_page!("hearth-troubleshooting", "how-to/troubleshooting.md", "symptoms and remedies"),
    guide_page!("hearth-events", "reference/events.md", "what each event means"),
    guide_page!("hearth-test-your-cluster", "how-to/test-your-cluster.md", "five tests"),
    guide_page!("hearth-watching", "how-to/monitoring.md", "terminal, browser, Prometheus, load balancers"),
    guide_page!("hearth-postgresql", "how-to/postgresql.md", "replicated PostgreSQL"),
    guide_page!("hearth-files", "how-to/files.md", "keep the files of a service equal"),
    guide_page!("hearth-readiness", "how-to/readiness.md", "tests of the backup nodes"),
    guide_page!("hearth-virtual-mac", "how-to/virtual-mac.md", "virtual MACs and gateways"),
    guide_page!("hearth-alerts", "how-to/alerts.md", "mail and alert programs"),
    guide_page!("hearth-crm", "reference/crm.md", "Pacemaker's crm syntax"),
    guide_page!("hearth-crm-options", "reference/crm-options.md", "supported options of crm syntax"),
    guide_page!("hearth-native-agents", "reference/native-agents.md", "addresses and file systems"),
    guide_page!("hearth-cli", "reference/cli.md", "commands, exit codes, JSON"),
];

impl ManualPage {
    /// Renders the page as roff for man(1).
    pub(crate) fn render(&self) -> String {
        let mut page = Roff::new();
        page.control("TH", [self.name, &self.section.to_string()]);
        page.control("SH", ["NAME"]).text([roman(format!("{} - {}", self.name, self.summary))]);
        page.control("SH", ["DESCRIPTION"]);
        markdown::append_markdown(&mut page, self.text, self.heading, &|target| self.link_reference(target));

        let others = MANUALS.iter().filter(|other| other.name != self.name);
        let others = others.map(|other| format!(", {}({})", other.name, other.section)).collect::<String>();
        page.control("SH", ["SEE ALSO"]).text([roman(format!("hearth(1), hearthd(8){others}"))]);
        page.render()
    }

    /// Returns the reference to the manual page for a link target, unless that is this page.
    fn link_reference(&self, target: &str) -> Option<String> {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let page = MANUALS.iter().find(|page| {
            page.path.rsplit('/').next() == file.rsplit('/').next()
                && page.heading.is_none_or(|heading| anchor.is_empty() || heading.replace('.', "") == anchor)
        })?;
        (page.name != self.name).then(|| format!("{}({})", page.name, page.section))
    }
}
