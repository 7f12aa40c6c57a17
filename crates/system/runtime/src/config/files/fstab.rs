//! Finds the entries of fstab that would mount a file system of the cluster, and keeps systemd from mounting them. A second
//! mount or an fsck destroys a disk that the peer is using (R-TAKE-3).
//!
//! A condition in a drop-in would not be enough, because systemd still starts the dependencies of a skipped unit. It would run
//! fsck, and enter emergency mode if the device is missing. The units are therefore replaced by ones without dependencies. That
//! lasts beyond the boot, because every start of a service pulls in `local-fs.target` again.

use super::survey::{HostFiles, all_resources, warning};
use hearth_agents::filesystem::{parse_tag, unescape};
use hearth_agents::script::mount_unit;
use hearth_config::{Config, Diagnostic, Sources};
use hearth_types::ResourceKind;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The start of a replacement unit, whose condition never holds.
const SKIPPED_UNIT: &str = "# Written by hearth-generator: only the cluster may mount this file system.\n\
    [Unit]\nConditionPathExists=!/\n";
/// The directories in which systemd links the units of fstab.
const LINK_DIRS: [&str; 4] =
    ["local-fs.target.requires", "local-fs.target.wants", "remote-fs.target.requires", "remote-fs.target.wants"];

/// Returns the device and the directory of a resource, if it is a file system. `words` are its agent and its arguments.
fn parse_mount(words: &[String]) -> Option<(&str, &str)> {
    let parameter = |name| words.iter().rev().find_map(|word| word.strip_prefix(name));
    match words {
        [agent, device, directory, ..] if agent == "Filesystem" && !directory.contains('=') => {
            Some((device, directory))
        }
        [agent, ..] if agent.ends_with("Filesystem") => parameter("device=").zip(parameter("directory=")),
        _ => None,
    }
}

impl HostFiles {
    /// Writes the units that hold back the file systems of `resources`, each of which is an agent with its arguments.
    /// `early_dir` must take precedence over the output of systemd-fstab-generator.
    pub(super) fn hold_back_mounts(&self, resources: &[Vec<String>], early_dir: &Path) -> io::Result<()> {
        let mounts = resources.iter().filter_map(|words| parse_mount(words));
        for (directory, _) in mounts.flat_map(|(device, directory)| self.fstab_entries(device, directory)) {
            let (unit, path) = (mount_unit(&directory), directory.to_string_lossy().replace('%', "%%"));
            // `nofail` removes the ordering before local-fs.target, which would form a cycle with the network.
            fs::write(
                early_dir.join(&unit),
                format!("{SKIPPED_UNIT}[Mount]\nWhat=none\nWhere={path}\nOptions=nofail\n"),
            )?;
            fs::write(
                early_dir.join(unit).with_extension("automount"),
                format!("{SKIPPED_UNIT}[Automount]\nWhere={path}\n"),
            )?;
        }

        // The cluster needs the real unit of a `systemd:` resource, so only the links that start it are masked.
        let units = resources.iter().filter_map(|words| words[0].strip_prefix("systemd:"));
        for (unit, links) in
            units.filter(|unit| unit.ends_with(".mount")).flat_map(|unit| LINK_DIRS.map(|links| (unit, links)))
        {
            fs::create_dir_all(early_dir.join(links))?;
            fs::write(early_dir.join(links).join(unit), "")?;
        }
        Ok(())
    }

    /// Warns about the file systems of the cluster that fstab mounts without being asked.
    pub(super) fn check_mounts(&self, sources: &Sources, config: &Config) -> Vec<Diagnostic> {
        let warnings = all_resources(config).filter_map(|resource| {
            let words = [std::slice::from_ref(&resource.agent), &resource.args].concat();
            let (device, directory) = match &resource.kind {
                ResourceKind::Filesystem { device, directory, .. } => (device.as_str(), directory.as_str()),
                _ => parse_mount(&words)?,
            };
            let (path, _) = self.fstab_entries(device, directory).into_iter().find(|(_, is_automatic)| *is_automatic)?;
            let title = format!("/etc/fstab mounts {}, even if another node owns its group", path.display());
            let help = "remove that line on every node, or give it `noauto` and no `x-systemd.automount`; hearth-generator \
                        holds it back only at a boot with hearthd enabled, and not for `mount -a`";
            let (file, span) = hearth_config::locate_resource(sources, resource);
            Some(warning("mounted-at-boot", file, span, title, help.to_owned()))
        });
        warnings.collect()
    }

    /// Returns the mount point of each entry that uses `device` or `directory`, and true if it is mounted automatically.
    fn fstab_entries(&self, device: &str, directory: &str) -> Vec<(PathBuf, bool)> {
        let table = self.read_or_empty("etc/fstab");
        let entries = table.lines().filter_map(|line| {
            let mut fields = line.split_whitespace().map(unescape);
            let (source, path) =
                (fields.next().filter(|it| !it.starts_with('#'))?, fields.next().filter(|it| it.starts_with('/'))?);
            let options = fields.nth(1).unwrap_or_default();
            let has = |name| options.split(',').any(|option| option == name);
            Some((self.resolve(&source), self.resolve(&path), !has("noauto") || has("x-systemd.automount")))
        });
        let (system, entries): (Vec<_>, Vec<_>) =
            entries.partition(|(_, path, _)| ["/", "/usr"].map(Path::new).contains(&&**path));

        // A share, a directory or `tmpfs` may be mounted twice, and the system's own disk may have further subvolumes.
        let is_disk = !device.starts_with("//") && !Path::new(device).is_dir();
        let (device, directory) = (self.resolve(device), self.resolve(directory));
        let is_shared_disk = is_disk && device.is_absolute() && system.iter().all(|(source, ..)| *source != device);
        let found = entries.into_iter().filter(|(source, path, _)| {
            let is_below = directory.parent().is_some() && directory.is_absolute() && source.starts_with(&directory);
            *path == directory || is_below || (is_shared_disk && *source == device)
        });
        found.map(|(_, path, is_automatic)| (path, is_automatic)).collect()
    }

    /// Returns the canonical path of a device or directory, as far as it exists. A tag becomes the link that udev creates.
    fn resolve(&self, name: &str) -> PathBuf {
        let link =
            |(tag, value): (&str, &str)| format!("/dev/disk/by-{}/{}", tag.to_lowercase(), value.trim_matches('"'));
        let path = PathBuf::from_iter(Path::new(&parse_tag(name).map_or(name.to_owned(), link)).components());
        let real = path.strip_prefix("/").ok().and_then(|relative| self.root.join(relative).canonicalize().ok());
        real.and_then(|real| Some(Path::new("/").join(real.strip_prefix(&self.root).ok()?))).unwrap_or(path)
    }
}

#[cfg(test)]
mod tests {
    use super::super::survey::fake_host;

    const FSTAB: &str = r#"
UUID=root / btrfs subvol=@ 0 1
UUID=root /home btrfs subvol=@home 0 2
tmpfs /tmp tmpfs defaults
/dev/sdc1 none swap sw
#/dev/sdd1 /old ext4 defaults
LABEL="shop" /srv//shop/ ext4 defaults 0 2
/srv/shop/pub /export none bind
/dev/sde1 /srv/mail\040box xfs noauto,x-systemd.automount
/dev/sdf1 /srv/wiki ext4 noauto
"#;

    /// Returns the mount and automount units that the generator writes.
    fn held_units(haresources: &str, crm: &str) -> String {
        let files = [("etc/fstab", FSTAB), ("dev/sdb1", ""), ("dev/sda1", ""), ("srv/wiki/.keep", "")];
        let links =
            [("dev/disk/by-label/shop", "../../sdb1"), ("dev/disk/by-uuid/root", "../../sda1"), ("wiki", "srv/wiki")];
        let (_root, host) = fake_host(&files, &links);
        let early = tempfile::tempdir().unwrap();
        host.hold_back_mounts(&hearth_config::list_resources("", haresources, crm), early.path()).unwrap();
        let names = std::fs::read_dir(&early).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names = Vec::from_iter(names.filter(|name| name.ends_with(".mount")));
        assert!(names.iter().all(|name| early.path().join(name).with_extension("automount").exists()));
        names.sort();
        names.join(" ")
    }

    /// Harm: a node that boots checks and mounts the disk that its peer is writing to.
    #[test]
    fn a_file_system_is_held_back_in_every_spelling() {
        for word in [
            "Filesystem::/dev/drbd0::/srv/shop::ext4",
            "ocf:heartbeat:Filesystem::directory=/srv/shop/::device=/dev/drbd0::run_fsck=force",
        ] {
            assert_eq!(held_units(&format!("a 10.0.0.50 \\\n  {word}"), ""), "export.mount srv-shop.mount");
        }
        for device in ["/dev/sdb1", "-Lshop", "LABEL=shop", "/dev/disk/by-label/shop"] {
            assert_eq!(held_units(&format!("a Filesystem::{device}::/data"), ""), "srv-shop.mount", "{device}");
        }
        assert_eq!(held_units("a Filesystem::filer:/wiki::/wiki::nfs", ""), "srv-wiki.mount");

        let crm = "rsc_template disk Filesystem params device=/dev/drbd1\n\
            primitive mail @disk \\\n params directory=\"/srv/mail box\"\ngroup post mail\nno such line\n";
        assert_eq!(held_units("", crm), "srv-mail\\x20box.mount");
    }

    /// Harm: a node boots without one of its own file systems.
    #[test]
    fn the_file_systems_of_the_node_are_left_alone() {
        for word in [
            "Filesystem::tmpfs::/cache::tmpfs",
            "Filesystem::/dev/sda1::/data::btrfs::subvol=@data",
            "Filesystem::/dev/sdc1::/old",
            "Filesystem::/home::/data::none::bind",
            "Filesystem::/dev/sdz::/",
            "Filesystem::::",
            "web # Filesystem::/dev/sdb1::/srv/shop",
        ] {
            assert_eq!(held_units(&format!("a {word}"), ""), "", "{word}");
        }
    }

    #[test]
    fn an_automount_is_automatic_despite_noauto() {
        let (_root, host) = fake_host(&[("etc/fstab", FSTAB)], &[]);
        let is_automatic = |directory| host.fstab_entries("none", directory)[0].1;
        assert_eq!(["/srv/shop", "/srv/mail box", "/srv/wiki"].map(is_automatic), [true, true, false]);
    }
}
