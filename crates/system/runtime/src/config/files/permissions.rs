//! Checks who can change the files that Hearth obeys as root, and keeps the files that contain passwords private.

use super::{read_text, with_path};
use hearth_agents::script::Scripts;
use hearth_config::{FileKind, Sources, file_contains_secret, mask_script};
use nix::sys::statvfs::{FsFlags, statvfs};
use std::collections::BTreeSet;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

const STICKY_BIT: u32 = 0o1000;

fn list_directory(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Examines the configuration directory, the script directories, the files in `used`, and the directories above them. Returns
/// each error as a description and a command. resources/packaging/scripts/guard must refuse at least the same.
pub(super) fn find_errors(scripts: &Scripts, used: &BTreeSet<PathBuf>) -> Vec<(String, String)> {
    let directory = &scripts.ha_dir;
    // The sticky bit protects existing files, but a new file in these directories would be obeyed too.
    let searched: Vec<&PathBuf> = scripts.resource_dirs.iter().chain(&scripts.init_dirs).chain([directory]).collect();
    let own = ["ha.cf", "haresources", "resources.crm", "nodeinfo"].map(|name| directory.join(name));
    let mut directors = director_files(directory);
    directors.extend(used.iter().filter(|path| is_director_file(path)).cloned());
    let check_programs: Vec<PathBuf> = directors.iter().flat_map(|path| check_programs(path)).collect();
    let own =
        own.into_iter().chain(list_directory(&directory.join("resource.d"))).chain(directors).chain(check_programs);
    let named = own.chain(searched.iter().copied().chain(used).cloned());
    let paths: Vec<PathBuf> = named.flat_map(|path| [path.canonicalize().ok(), Some(path)]).flatten().collect();

    let (mut errors, mut seen) = (Vec::new(), BTreeSet::new());
    for path in paths.iter().flat_map(|path| path.ancestors()).collect::<BTreeSet<_>>() {
        let Ok(metadata) = path.metadata() else { continue };
        let is_sticky = metadata.mode() & STICKY_BIT != 0 && searched.iter().all(|it| *it != path);
        let is_open = metadata.mode() & 0o002 != 0 && (metadata.is_file() || (metadata.is_dir() && !is_sticky));
        // Kubernetes mounts configuration directories read-only with mode 777.
        let is_read_only = || statvfs(path).is_ok_and(|mount| mount.flags().contains(FsFlags::ST_RDONLY));
        if is_open && !is_read_only() && seen.insert((metadata.dev(), metadata.ino())) {
            let problem =
                format!("every user can write to {}, and so could make hearthd run any command", path.display());
            errors.push((problem, format!("chmod o-w {}", quote(path))));
        }
    }

    let keys = directory.join("authkeys");
    if keys.metadata().is_ok_and(|metadata| ![0, nix::unistd::geteuid().as_raw()].contains(&metadata.uid())) {
        let problem = format!("{} does not belong to root, so its owner could control the cluster", keys.display());
        errors.push((problem, format!("chown root {}", quote(&keys))));
    }
    errors
}

/// Returns a path as one word of a shell command.
fn quote(path: &Path) -> String {
    hearth_types::shell::quote(path.display())
}

/// Returns the parameter files of the fence devices in `ha_cf`.
pub fn device_files(directory: &Path, ha_cf: &str) -> Vec<PathBuf> {
    let file = |line: &str| match line.split('#').next()?.split_whitespace().collect::<Vec<_>>()[..] {
        [directive, kind, file] if directive.eq_ignore_ascii_case("stonith") && !kind.eq_ignore_ascii_case("disk") => {
            Some(directory.join(file.trim_matches(['"', '\''])))
        }
        _ => None,
    };
    ha_cf.lines().filter_map(file).collect()
}

/// Returns the files of virtual servers, whose health checks may have passwords.
pub fn director_files(directory: &Path) -> Vec<PathBuf> {
    let paths = list_directory(directory).chain(list_directory(&directory.join("conf")));
    paths.filter(|path| is_director_file(path)).collect()
}

fn is_director_file(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "cf" || it == "balance") && !path.ends_with("ha.cf")
}

/// Returns the programs that the external checks in a file of virtual servers name.
fn check_programs(file: &Path) -> Vec<PathBuf> {
    let program = |line: &str| {
        let (_, command) = line.split('#').next()?.split_once("command")?;
        command.split([' ', '\t', '=', '"', '\'']).find(|word| word.starts_with('/')).map(PathBuf::from)
    };
    read_text(file).ok().flatten().unwrap_or_default().lines().filter_map(program).collect()
}

/// Restricts each file of the loaded configuration that shows a password to every user. Blocks.
pub(crate) fn restrict_loaded_files(directory: &Path, sources: &Sources) {
    let main = [FileKind::HaCf, FileKind::Haresources, FileKind::Crm]
        .map(|kind| restrict_if_secret(&directory.join(kind.name()), kind, sources.text(kind).unwrap_or_default()));
    let devices = device_files(directory, sources.ha_cf.as_deref().unwrap_or_default());
    let has_secret = |path: &Path| read_text(path).ok().flatten().is_some_and(|text| mask_script(&text) != text);
    let directors = director_files(directory).into_iter().map(|path| restrict_if(&path, || has_secret(&path)));
    for result in main.into_iter().chain(directors).chain(devices.iter().map(|path| restrict_if(path, || true))) {
        result.unwrap_or_else(|error| {
            tracing::error!("every user can read a password, and hearthd cannot prevent it: {error}")
        });
    }
}

/// Restricts a configuration file to its owner if every user can read it and `text`, its next content, contains a secret.
pub(crate) fn restrict_if_secret(path: &Path, kind: FileKind, text: &str) -> io::Result<()> {
    restrict_if(path, || file_contains_secret(kind, text))
}

fn restrict_if(path: &Path, has_secret: impl Fn() -> bool) -> io::Result<()> {
    match path.metadata().map(|metadata| metadata.mode()) {
        Ok(mode) if mode & 0o004 != 0 && has_secret() => {
            tracing::info!("{} contains a password, so only its owner can read it from now on", path.display());
            std::fs::set_permissions(path, Permissions::from_mode(mode & 0o700))
                .map_err(|error| with_path(path, &error))
        }
        _ => Ok(()),
    }
}

/// Returns `mode`, restricted to the owner if it would let every user read a secret in `text`.
pub(crate) fn restricted_mode(mode: u32, kind: FileKind, text: &str) -> u32 {
    if mode & 0o004 != 0 && file_contains_secret(kind, text) { mode & 0o700 } else { mode }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::files::{LocalEnvironment, read_sources};

    fn set_mode(path: &Path, mode: u32) {
        std::fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    /// Creates a directory with the configuration in `etc`, and a check program in `opt/bin`.
    fn create_site(ha_cf: &str) -> tempfile::TempDir {
        let site = tempfile::tempdir().unwrap();
        let root = site.path().display();
        for (name, text, mode) in [
            ("etc/ha.cf", format!("node a b\nucast lo 127.0.0.2\n{ha_cf}"), 0o644),
            ("etc/haresources", format!("a web check::{root}/opt/bin/ask\n"), 0o644),
            ("etc/authkeys", "auth 1\n1 sha256 7a1f0c5d9e3b2a48\n".to_owned(), 0o600),
            ("etc/nodeinfo", "a\n".to_owned(), 0o644),
            ("etc/switch", "passwd=walnut\n".to_owned(), 0o644),
            ("etc/open.cf", format!("virtual=10.0.0.9:80\n\tcheckcommand=\"{root}/opt/real\"\n"), 0o644),
            ("opt/real", String::new(), 0o755),
            ("etc/login.cf", "virtual=10.0.0.9:80\n\tpasswd=\"walnut\"\n".to_owned(), 0o644),
            ("etc/resource.d/web", String::new(), 0o755),
            ("opt/bin/ask", String::new(), 0o755),
        ] {
            let path = site.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, text).unwrap();
            set_mode(&path, mode);
        }
        site
    }

    fn remedies(site: &Path) -> Vec<String> {
        let etc = site.join("etc");
        let parsed = hearth_config::parse(&read_sources(&etc).unwrap(), &LocalEnvironment::new(&etc));
        parsed.diagnostics.into_iter().filter(|it| it.code == "insecure-file").filter_map(|it| it.help).collect()
    }

    /// Harm: any user of a node becomes root, by editing or replacing something that hearthd obeys.
    #[test]
    fn whatever_every_user_can_change_is_refused() {
        for (name, mode, is_refused) in [
            ("etc/ha.cf", 0o666, true),
            ("etc/haresources", 0o646, true),
            ("etc/resource.d/web", 0o777, true),
            ("opt/bin/ask", 0o757, true),
            ("etc/open.cf", 0o666, true),
            ("opt/real", 0o777, true),
            ("opt", 0o777, true),
            ("etc", 0o1777, true),
            ("etc/resource.d", 0o1777, true),
            ("opt/bin", 0o1777, false),
            ("etc/ha.cf", 0o664, false),
        ] {
            let site = create_site("");
            let path = site.path().join(name);
            set_mode(&path, mode);
            let expected = is_refused.then(|| format!("run: chmod o-w {}", path.display()));
            assert_eq!(remedies(site.path()), Vec::from_iter(expected), "{name} {mode:o}");
        }
    }

    #[test]
    #[ignore = "needs root: ./run test"]
    fn keys_of_another_user_are_refused() {
        let site = create_site("");
        let keys = site.path().join("etc/authkeys");
        std::os::unix::fs::chown(&keys, Some(65534), None).unwrap();
        assert_eq!(remedies(site.path()), [format!("run: chown root {}", keys.display())]);
    }

    /// Harm: any user reads the password of a fence device; or a file without one becomes unreadable for monitoring.
    #[test]
    fn only_the_files_with_passwords_become_private() {
        let site = create_site("stonith fence_apc switch\nstonith_host * fence_ipmilan password=walnut-tree\n");
        let etc = site.path().join("etc");
        restrict_loaded_files(&etc, &read_sources(&etc).unwrap());
        let modes = ["ha.cf", "switch", "login.cf", "haresources", "open.cf"]
            .map(|name| etc.join(name).metadata().unwrap().mode() & 0o777);
        assert_eq!(modes, [0o600, 0o600, 0o600, 0o644, 0o644]);
    }
}
