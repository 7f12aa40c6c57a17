//! Holds back cluster services that the init system would start at boot, before it is known which node may run them.
//!
//! systemd runs `hearth-generator` before it starts anything. A drop-in makes systemd skip the start of such a unit until the unit
//! is released: by hearthd when the cluster starts it, or by [`RELEASE_UNIT`] once all the starts of this boot have been skipped. After
//! that an operator can start it too.
//!
//! The units are ordered only before [`RELEASE_UNIT`]. Nothing is ordered after that, so it cannot be part of an ordering cycle.

use super::survey::{HostFiles, service_names};
use super::units::setting_values;
use hearth_agents::script::{ENGINE_UNITS, RELEASED_UNITS};
use hearth_types::NodeName;
use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

const DROP_IN_NAME: &str = "50-hearth-boot.conf";
const RELEASE_UNIT: &str = "hearth-release.service";
/// The name of the marker in the directory of released units. The marker shows that the release unit has run in this
/// boot.
const ALL_RELEASED: &str = "all";

/// Writes drop-ins below `output_dir` for the enabled units of the resources in `config_dir`, if hearthd itself is
/// enabled. Returns the names of those units. The units that hold back file systems go to `early_dir`.
///
/// Resolves no names and validates nothing, because the network is not available yet. A file with an error still holds back
/// its resources, because another node may be running them.
///
/// # Errors
/// Fails if the drop-ins cannot be written.
pub fn hold_back_units(config_dir: &Path, output_dir: &Path, early_dir: &Path) -> io::Result<Vec<String>> {
    hold_back_units_on(&HostFiles::local(), config_dir, output_dir, early_dir)
}

fn hold_back_units_on(
    host: &HostFiles,
    config_dir: &Path,
    output_dir: &Path,
    early_dir: &Path,
) -> io::Result<Vec<String>> {
    // Generators also run at each `systemctl daemon-reload`.
    let is_released = host.root.join("run").join(RELEASED_UNITS).join(ALL_RELEASED).exists();
    let mut held = BTreeMap::new();
    if host.boot_disable_command("hearthd").is_some() {
        // hearthd reports a file that cannot be read.
        let read = |file| super::read_text(&config_dir.join(file)).ok().flatten().unwrap_or_default();
        let ha_cf = read("ha.cf");
        let mut resources = hearth_config::list_resources(&ha_cf, &read("haresources"), &read("resources.crm"));
        host.hold_back_mounts(&resources, early_dir)?;

        // A witness runs no resources, so its services are its own.
        let names = read("nodeinfo") + "\n" + &host.read_or_empty("proc/sys/kernel/hostname");
        if names.split_whitespace().next().is_some_and(|node| hearth_config::lists_node(&ha_cf, "witness", node)) {
            resources.clear();
        }
        write_engine_order(config_dir, output_dir, &resources)?;
        for unit in resources.iter().filter(|_| !is_released).flat_map(|words| host.enabled_units(words)) {
            held.extend(host.hold_back_conditions(&unit));
        }
    }

    write_release_unit(output_dir, held.keys().filter(|unit| !unit.contains("@.")))?;
    for (unit, conditions) in &held {
        let directory = output_dir.join(format!("{unit}.d"));
        fs::create_dir_all(&directory)?;
        let comment = "# Written at boot: the cluster runs this unit, but it is also enabled. Use `systemctl disable`.";
        fs::write(directory.join(DROP_IN_NAME), format!("{comment}\n[Unit]\nBefore={RELEASE_UNIT}\n{conditions}"))?;
    }
    Ok(held.into_keys().collect())
}

/// Makes hearthd start after the engines if a resource uses one, because a probe fails while its engine is starting. Other
/// clusters must not wait for an engine, which may hang.
fn write_engine_order(config_dir: &Path, output_dir: &Path, resources: &[Vec<String>]) -> io::Result<()> {
    let scripts = super::environment::script_locations(config_dir, NodeName::new("check"));
    if !resources.iter().any(|words| scripts.uses_engine(&words[0])) {
        return Ok(());
    }
    let directory = output_dir.join("hearthd.service.d");
    fs::create_dir_all(&directory)?;
    fs::write(directory.join(DROP_IN_NAME), format!("[Unit]\nAfter={ENGINE_UNITS}\n"))
}

/// Writes the unit that releases `units`, and makes each start of hearthd pull it in.
fn write_release_unit<'a>(output_dir: &Path, units: impl Iterator<Item = &'a String>) -> io::Result<()> {
    let names = units.map(String::as_str).chain([ALL_RELEASED]);
    let paths: String = names.map(|name| format!(" /run/{RELEASED_UNITS}/{}", name.replace('\\', "\\\\"))).collect();
    let text = format!(
        "[Unit]\nDescription=Allow cluster resources to be started\nDefaultDependencies=no\n\
        [Service]\nType=oneshot\nExecStart=/bin/mkdir -p{paths}\n"
    );

    let wants = output_dir.join("hearthd.service.wants");
    fs::create_dir_all(&wants)?;
    fs::write(output_dir.join(RELEASE_UNIT), text)?;
    match std::os::unix::fs::symlink(format!("../{RELEASE_UNIT}"), wants.join(RELEASE_UNIT)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

/// Returns the conditions under which a released unit starts. `lease` is the first file that hearthd writes, and it stays until
/// the next boot.
fn release_conditions(unit: &str) -> String {
    format!("ConditionPathExists=/run/hearth/lease\nConditionPathExists=/run/{RELEASED_UNITS}/{unit}\n")
}

impl HostFiles {
    /// Returns the units of a resource that start at boot. `words` are its agent and its arguments.
    fn enabled_units(&self, words: &[String]) -> Vec<String> {
        // An instance may be started by the unit of the same name, whose links another generator is creating right now.
        let base_name = |name: &str| name.split_once('@').map(|(base_name, _)| base_name.to_owned());
        let is_started = |name: &&str| {
            self.boot_disable_command(name)
                .or_else(|| base_name(name).and_then(|base_name| self.boot_disable_command(&base_name)))
                .is_some()
        };
        let is_valid_name =
            |name: &&str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":-_.\\@".contains(&byte));
        service_names(&words[0], &words[1..])
            .into_iter()
            .filter(is_valid_name)
            .filter(is_started)
            .map(|name| self.canonical_name(name))
            .collect()
    }

    /// Returns the conditions that hold back a unit and its parts, by unit name.
    fn hold_back_conditions(&self, unit: &str) -> Vec<(String, String)> {
        let names = self.dependent_units(unit).into_iter().chain([unit.to_owned()]);
        let mut held: Vec<_> = names.map(|name| (name.clone(), release_conditions(&name))).collect();
        let Some(stem) = unit.strip_suffix(".service").filter(|stem| !stem.contains('@')) else { return held };

        // Another generator may make the unit start instances, as that of PostgreSQL does. Its links are known only when an
        // instance starts. Conditions with `|` are alternatives, so they would mix with any that the template has itself.
        let template = format!("{stem}@.service");
        let text = self.unit_text(&template);
        if setting_values(&text, "PartOf").flat_map(str::split_whitespace).any(|name| self.canonical_name(name) == unit)
        {
            let conditions = match text.contains("=|") {
                true => release_conditions(unit),
                false => format!(
                    "ConditionPathExists=|/run/{RELEASED_UNITS}/{unit}\n\
                    ConditionPathIsSymbolicLink=|!/run/systemd/generator/{unit}.wants/%n\n"
                ),
            };
            held.push((template, conditions));
        }
        held
    }
}

#[cfg(test)]
mod tests {
    use super::super::survey::fake_host;
    use super::*;

    const WANTS_DIR: &str = "etc/systemd/system/multi-user.target.wants";

    /// Returns the root of a node with these units enabled, and the units that the generator holds back there.
    fn run_generator(files: &[(&str, &str)], enabled: &[&str]) -> (tempfile::TempDir, Vec<String>) {
        let links: Vec<String> = enabled.iter().map(|unit| format!("{WANTS_DIR}/{unit}")).collect();
        let links: Vec<(&str, &str)> = links.iter().map(|link| (link.as_str(), "/dev/null")).collect();
        let (root, host) = fake_host(files, &links);
        let held = hold_back_units_on(&host, &root.path().join("ha.d"), &root.path().join("out"), root.path()).unwrap();
        (root, held)
    }

    /// Harm: after a power cut, both nodes start the database before they have contact with each other.
    #[test]
    fn enabled_cluster_services_are_held_back_at_boot() {
        let text =
            "nginx 10.0.0.50 ocf:heartbeat:pgsql::pgdata=/srv \\\n  systemd:app@1 systemd:vpn@home redis # ssh\n";
        let files = [
            ("ha.d/ha.cf", "node nginx b"),
            ("ha.d/haresources", text),
            ("lib/systemd/system/postgresql@.service", "PartOf=postgresql.service"),
        ];
        let enabled =
            ["hearthd.service", "postgresql.service", "nginx.service", "ssh.service", "app@1.service", "vpn.service"];

        assert!(run_generator(&files, &enabled[1..]).1.is_empty(), "nothing is held back if hearthd is not enabled");
        let (root, held) = run_generator(&files, &enabled);
        assert_eq!(held, ["app@1.service", "postgresql.service", "postgresql@.service", "vpn@home.service"]);

        let read = |path: &str| fs::read_to_string(root.path().join("out").join(path)).unwrap();
        let release = read("hearthd.service.wants/hearth-release.service");
        assert!(release.contains(" /run/hearth/released/postgresql.service "), "{release}");
        // Any other ordering could close a cycle.
        for unit in held {
            let text = read(&format!("{unit}.d/{DROP_IN_NAME}"));
            assert_eq!(
                setting_values(&text, "Before").chain(setting_values(&text, "After")).collect::<Vec<_>>(),
                [RELEASE_UNIT]
            );
        }
        assert!(release.contains("DefaultDependencies=no") && !release.contains("Before="), "{release}");
    }

    /// Returns the units that are held back on the node `mail`, which has these files in its configuration directory.
    fn held_services(files: &[(&str, &str)]) -> String {
        let files = Vec::from_iter(files.iter().map(|(name, text)| (format!("ha.d/{name}"), *text)));
        let mut files = Vec::from_iter(files.iter().map(|(name, text)| (name.as_str(), *text)));
        files.push(("proc/sys/kernel/hostname", "mail\n"));
        let names = "hearthd cron docker libvirtd lxc mail nginx notify podman postgresql ssh";
        let enabled = Vec::from_iter(names.split(' ').map(|name| format!("{name}.service")));
        run_generator(&files, &Vec::from_iter(enabled.iter().map(String::as_str))).1.join(" ").replace(".service", "")
    }

    /// Harm: a node boots without its ssh server or its container engine, because the configuration has such a word.
    #[test]
    fn a_service_that_the_cluster_does_not_run_is_not_held_back() {
        let crm = "node mail\nprimitive cron ocf:heartbeat:docker params image=nginx run_cmd=\"run postgresql now\"\n\
            primitive notify podman params image=shop\nprimitive guest lxc\nprimitive switch stonith:ssh\n\
            group libvirtd cron notify\nlocation home libvirtd 100: mail\n";
        assert_eq!(held_services(&[("resources.crm", crm)]), "");
        let text = "  Mail 10.0.0.5 notify::/bin/true docker::image=shop check::nginx\n  mail ocf:site:podman\n";
        assert_eq!(held_services(&[("ha.cf", "node mail,b"), ("haresources", text)]), "");
        assert_eq!(held_services(&[("ha.cf", "node a b\nwitness mail"), ("haresources", "a nginx")]), "");
    }

    /// Harm: a mistake in a file, or a name that does not resolve yet, lets a database start beside that of the owner.
    #[test]
    fn a_service_is_held_back_in_every_spelling_and_despite_errors() {
        let ha_cf = ("ha.cf", "node a mail\nwitness c\nping router.invalid\nno such line");
        for text in ["a 10.0.0.5 \\\npostgresql", "a 10.0.0.500\n  postgresql", "typo pgsql::port=1"] {
            assert_eq!(held_services(&[ha_cf, ("haresources", text)]), "postgresql", "{text}");
        }
        for text in [
            "primitive db systemd:postgresql op monitor intervall=soon\ngroup all db missing",
            "rsc_template base lsb:postgresql\nprimitive db @base\nno such line",
            "primitive db service:postgresql params note=\"open",
            r#"<cib><configuration><resources><primitive id="db" class="ocf" provider="heartbeat" type="pgsql"/>
                </resources></configuration></cib>"#,
        ] {
            let unreadable = ("haresources/file", "");
            assert_eq!(held_services(&[ha_cf, unreadable, ("resources.crm", text)]), "postgresql", "{text}");
        }
        assert_eq!(held_services(&[("haresources", "a docker systemd:podman")]), "docker podman");
    }

    /// Harm: a probe fails because the engine is still starting; or a hung engine keeps an unrelated cluster from starting.
    #[test]
    fn the_daemon_waits_for_the_engines_only_if_a_resource_uses_one() {
        let (root, host) = fake_host(&[], &[(&format!("{WANTS_DIR}/hearthd.service"), "/dev/null")]);
        let (config, output) = (root.path(), root.path().join("out"));
        fs::create_dir(config.join("resource.d")).unwrap();
        fs::write(config.join("haresources"), "a till").unwrap();
        for (command, is_ordered) in [("tilld $1", false), ("virsh $1 till", true)] {
            fs::write(config.join("resource.d/till"), command).unwrap();
            let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
            fs::set_permissions(config.join("resource.d/till"), executable).unwrap();
            hold_back_units_on(&host, config, &output, config).unwrap();
            let text = fs::read_to_string(output.join("hearthd.service.d").join(DROP_IN_NAME)).unwrap_or_default();
            assert_eq!(text.contains(" libvirtd.service"), is_ordered, "{command}");
        }
    }

    /// Harm: the parts of a target start on every node; or an unrelated instance, such as the operators' VPN, starts on none.
    #[test]
    fn only_the_parts_that_a_unit_starts_are_held_back_with_it() {
        let files = [
            ("ha.d/haresources", "a systemd:shop.target systemd:vpn\n"),
            ("lib/systemd/system/shop.target", "Wants=cart.service network.target"),
            ("lib/systemd/system/cart.service", "PartOf=shop.target"),
            ("lib/systemd/system/report.service", "PartOf=shop.target"),
            ("lib/systemd/system/vpn@.service", ""),
        ];
        let enabled = ["hearthd.service", "shop.target", "report.service", "vpn.service", "vpn@admin.service"];
        assert_eq!(run_generator(&files, &enabled).1, ["cart.service", "shop.target", "vpn.service"]);
    }

    /// Harm: a unit is added to the cluster after the boot, and `systemctl restart` stops it without starting it again.
    #[test]
    fn nothing_is_held_back_after_the_release() {
        let files = [("ha.d/haresources", "a systemd:web\n"), ("run/hearth/released/all", "")];
        assert!(run_generator(&files, &["hearthd.service", "web.service"]).1.is_empty());
    }
}
