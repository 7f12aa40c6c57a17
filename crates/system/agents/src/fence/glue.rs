//! The command lines for plugins of cluster-glue. `external/*` plugins are programs; the others are libraries that `stonith` loads.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The directory of `ha_log.sh`, through which `external/*` plugins report errors.
pub(super) const HELPER_DIR: &str = "/usr/share/cluster-glue";

/// Returns the program and its arguments for an action of a plugin. Both kinds read their parameters from the environment.
pub(super) fn command_line(plugin: &Path, action: &str, host: &str) -> (PathBuf, Vec<OsString>) {
    let is_switch = matches!(action, "off" | "on" | "reset");
    let Some(name) = plugin.file_stem().filter(|_| plugin.extension().is_some_and(|extension| extension == "so"))
    else {
        return (plugin.to_owned(), [action].into_iter().chain(is_switch.then_some(host)).map(Into::into).collect());
    };

    let action_args: &[&str] = match action {
        "status" => &["-E", "-S"],
        "gethosts" => &["-E", "-l"],
        "getconfignames" => &["-n"],
        _ => &["-E", "-T", action, host],
    };

    // The loader is installed under the same prefix as its libraries.
    let loader = plugin.ancestors().map(|prefix| prefix.join("sbin/stonith")).find(|path| path.is_file());
    let args = ["-t".into(), name.to_owned()].into_iter().chain(action_args.iter().map(Into::into));
    (loader.unwrap_or_else(|| "/usr/sbin/stonith".into()), args.collect())
}
