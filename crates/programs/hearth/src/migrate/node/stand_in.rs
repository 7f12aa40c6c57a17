//! The stand-in: an idle process that takes the place of keepalived in its systemd unit. The import generates one if a
//! script stops or kills keepalived to move an address.

use super::{files, system};
use crate::migrate::protocol::OldManager;
use std::path::Path;
use std::time::Duration;

/// The drop-in for keepalived's unit that the import generates, relative to /etc/ha.d.
const GENERATED_DROP_IN: &str = "keepalived/stand-in.conf";
/// The environment variable that distinguishes the stand-in from the old manager, whose name it has.
pub(super) const MARKER_VARIABLE: &str = "HEARTH_STAND_IN=1";
pub(super) const UNIT: &str = OldManager::Keepalived.units()[0];
/// The unit file that keeps the stand-in working after keepalived's package has been removed.
const OWN_UNIT_PATH: &str = "/etc/systemd/system/keepalived.service";
const OWN_UNIT_HEADER: &str = "# Written by `hearth migrate`.\n";

/// Returns the drop-in that makes keepalived's unit run the stand-in, or `None` if the configuration needs none.
pub(super) fn drop_in() -> anyhow::Result<Option<String>> {
    let generated = hearth_runtime::files::read_text(&Path::new(files::CONFIG_DIR).join(GENERATED_DROP_IN))?;
    Ok(generated.map(|text| format!("{text}\n[Service]\nEnvironment={MARKER_VARIABLE}\n")))
}

/// Returns true if a stand-in is running in the unit of `manager`.
pub(super) fn is_running(manager: OldManager) -> bool {
    let process = system::main_process(manager.units()[0]).ok().flatten();
    let environment = process.and_then(|pid| std::fs::read(format!("/proc/{pid}/environ")).ok()).unwrap_or_default();
    environment.split(|byte| *byte == 0).any(|variable| variable == MARKER_VARIABLE.as_bytes())
}

/// Starts the stand-in after keepalived was killed, if the configuration needs one.
pub(super) fn start() -> anyhow::Result<()> {
    let Some(text) = drop_in()? else { return Ok(()) };

    // Until systemd has noticed the death of keepalived, a start would do nothing.
    system::wait_until(Duration::from_secs(10), || is_running(OldManager::Keepalived) || !system::is_unit_active(UNIT));
    files::write_file(&files::drop_in_path(UNIT), &text, 0o644)?;
    if Path::new(OWN_UNIT_PATH).symlink_metadata().is_err() {
        files::write_file(Path::new(OWN_UNIT_PATH), &format!("{OWN_UNIT_HEADER}{text}"), 0o644)?;
        system::run_program(&["systemctl", "reenable", UNIT])?;
    }
    system::run_program(&["systemctl", "daemon-reload"])?;
    system::run_program(&["systemctl", "start", UNIT]).map(drop)
}

/// Removes the unit file that [`start`] has written, so that the one in keepalived's package applies again.
pub(super) fn remove_unit() -> anyhow::Result<()> {
    if !std::fs::read(OWN_UNIT_PATH).is_ok_and(|text| text.starts_with(OWN_UNIT_HEADER.as_bytes())) {
        return Ok(());
    }
    files::remove_if_exists(Path::new(OWN_UNIT_PATH))?;
    system::run_program(&["systemctl", "reenable", UNIT]).map(drop)
}
