//! Runs the importers on in-memory text instead of files.

use hearth_import::{FileSource, ImportResult, keepalived, pacemaker};
use std::path::Path;

/// A fake file source that returns the same text for every path.
struct SingleTextSource<'a>(&'a str);

impl FileSource for SingleTextSource<'_> {
    fn read(&mut self, _: &Path) -> anyhow::Result<String> {
        Ok(self.0.to_owned())
    }

    fn list(&mut self, _: &Path) -> anyhow::Result<Vec<String>> {
        Ok(vec!["extra.conf".to_owned()])
    }
}

fn render_output(translation: &ImportResult) -> String {
    translation.files_text() + &translation.report_text(true)
}

/// Returns what `hearth import keepalived` prints for a pair with these files, or `None` if they cannot be parsed.
pub(crate) fn translate_keepalived(first: &str, second: &str) -> Option<String> {
    let read = |name, text| {
        keepalived::KeepalivedNode::read(name, Path::new("keepalived.conf"), &mut SingleTextSource(text)).ok()
    };
    Some(render_output(&keepalived::translate(&[read("lb1", first)?, read("lb2", second)?]).ok()?))
}

/// Returns what `hearth import pacemaker` prints for this corosync.conf, or `None` if it cannot be parsed. No host name
/// is resolved.
pub(crate) fn translate_corosync(text: &str) -> Option<String> {
    let network = pacemaker::NetworkLookup { resolve: &|host| host.parse().ok(), nodes: &[] };
    let corosync = pacemaker::Corosync::read(Path::new("corosync.conf"), &mut SingleTextSource(text)).ok()?;
    let cib = pacemaker::Cib {
        name: "cib",
        crm_text: "primitive web systemd:nginx\n",
        problems: Vec::new(),
        line_of: &|_| 1,
        check: |_, _| Vec::new(),
    };
    Some(render_output(&pacemaker::translate(&corosync, &cib, &network)))
}
