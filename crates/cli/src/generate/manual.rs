//! Converts the pages of docs/ into manual pages, because an installed node has no docs directory.

use super::markdown;
use roff::{Roff, roman};

/// A manual page that is made from a page of docs/, or from one of its sections.
#[derive(Debug)]
pub(crate) struct ManualPage {
    pub(crate) name: &'static str,
    pub(crate) section: u8,
    summary: &'static str,
    /// The heading of the section to use, or `None` for the whole page.
    heading: Option<&'static str>,
    text: &'static str,
}

const fn file_format_page(name: &'static str, summary: &'static str) -> ManualPage {
    ManualPage {
        name,
        section: 5,
        summary,
        heading: Some(name),
        text: include_str!("../../../../docs/configuration.md"),
    }
}

const fn guide_page(name: &'static str, summary: &'static str, text: &'static str) -> ManualPage {
    ManualPage { name, section: 7, summary, heading: None, text }
}

/// All manual pages that are generated from docs/. The name of a guide is `hearth-` followed by the name of its file.
pub(crate) const MANUALS: &[ManualPage] = &[
    file_format_page("ha.cf", "nodes, heartbeats and failover of a Hearth cluster"),
    file_format_page("haresources", "what a Hearth cluster runs"),
    file_format_page("authkeys", "keys of a Hearth cluster"),
    file_format_page("resources.crm", "fence devices of a Hearth cluster in crm syntax"),
    guide_page("hearth-tutorial", "from two machines to a failover", include_str!("../../../../docs/tutorial.md")),
    guide_page("hearth-concepts", "nodes, groups, leases and epochs", include_str!("../../../../docs/concepts.md")),
    guide_page(
        "hearth-security",
        "authentication, encryption, permissions",
        include_str!("../../../../docs/security.md"),
    ),
    guide_page("hearth-install", "requirements and files", include_str!("../../../../docs/install.md")),
    guide_page("hearth-systems", "distributions and kernels", include_str!("../../../../docs/systems.md")),
    guide_page("hearth-ansible", "installing and upgrading with Ansible", include_str!("../../../../docs/ansible.md")),
    guide_page(
        "hearth-network-tools",
        "network managers, firewalls, SELinux",
        include_str!("../../../../docs/network-tools.md"),
    ),
    guide_page("hearth-migration", "taking over a running cluster", include_str!("../../../../docs/migration.md")),
    guide_page("hearth-from-keepalived", "coming from keepalived", include_str!("../../../../docs/from-keepalived.md")),
    guide_page("hearth-from-pacemaker", "coming from Pacemaker", include_str!("../../../../docs/from-pacemaker.md")),
    guide_page("hearth-from-heartbeat", "coming from Heartbeat", include_str!("../../../../docs/from-heartbeat.md")),
    guide_page("hearth-recipes", "HAProxy, Patroni, conntrackd, Podman", include_str!("../../../../docs/recipes.md")),
    guide_page("hearth-split-brain", "protection against two owners", include_str!("../../../../docs/split-brain.md")),
    guide_page("hearth-fencing", "switching lost nodes off", include_str!("../../../../docs/fencing.md")),
    guide_page("hearth-watchdog", "nodes that reset themselves", include_str!("../../../../docs/watchdog.md")),
    guide_page(
        "hearth-shared-disk",
        "poison pill and disk tiebreaker",
        include_str!("../../../../docs/shared-disk.md"),
    ),
    guide_page("hearth-services", "databases and web servers", include_str!("../../../../docs/services.md")),
    guide_page("hearth-storage", "DRBD, LVM, NFS, iSCSI", include_str!("../../../../docs/storage.md")),
    guide_page("hearth-load-balancing", "virtual servers (LVS)", include_str!("../../../../docs/load-balancing.md")),
    guide_page(
        "hearth-addresses",
        "clouds, routed networks, waiting clients",
        include_str!("../../../../docs/addresses.md"),
    ),
    guide_page(
        "hearth-operations",
        "moves, changes, upgrades, backups",
        include_str!("../../../../docs/operations.md"),
    ),
    guide_page("hearth-troubleshooting", "symptoms and remedies", include_str!("../../../../docs/troubleshooting.md")),
    guide_page("hearth-events", "what each event means", include_str!("../../../../docs/events.md")),
    guide_page("hearth-test-your-cluster", "five tests", include_str!("../../../../docs/test-your-cluster.md")),
    guide_page(
        "hearth-watching",
        "terminal, browser, Prometheus, load balancers",
        include_str!("../../../../docs/watching.md"),
    ),
    guide_page("hearth-alerts", "mail and alert programs", include_str!("../../../../docs/alerts.md")),
    guide_page("hearth-crm", "Pacemaker's crm syntax", include_str!("../../../../docs/crm.md")),
    guide_page(
        "hearth-crm-options",
        "supported options of crm syntax",
        include_str!("../../../../docs/crm-options.md"),
    ),
    guide_page("hearth-native-agents", "addresses and file systems", include_str!("../../../../docs/native-agents.md")),
    guide_page("hearth-cli", "commands, exit codes, JSON", include_str!("../../../../docs/cli.md")),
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
        let stem = file.strip_suffix(".md")?;
        let page = MANUALS.iter().find(|page| match page.heading {
            Some(heading) => stem == "configuration" && (anchor.is_empty() || heading.replace('.', "") == anchor),
            None => page.name.strip_prefix("hearth-") == Some(stem),
        })?;
        (page.name != self.name).then(|| format!("{}({})", page.name, page.section))
    }
}
