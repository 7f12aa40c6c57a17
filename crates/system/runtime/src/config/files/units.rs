//! Inspects systemd units through their files: resolves aliases, detects masked units, and finds out what starts a unit
//! at boot.

use super::environment::LocalEnvironment;
use super::survey::{HostFiles, all_resources, warning};
use hearth_agents::script::Scripts;
use hearth_config::{Config, Diagnostic, Sources};
use hearth_types::{AgentClass, NodeName, ResourceKind, ResourceSpec, ScriptName};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const UNIT_DIRECTORIES: [&str; 5] = [
    "etc/systemd/system",
    "run/systemd/system",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
];
/// The kinds of unit that start the service of the same name.
const ACTIVATOR_KINDS: [&str; 3] = ["socket", "timer", "path"];
/// The maximum length of an alias chain that is followed.
const MAX_ALIAS_DEPTH: usize = 16;

/// Returns the name with its type suffix. A name without a known suffix is a service.
fn with_unit_suffix(name: &str) -> String {
    let kinds = ["service", "target", "mount", "automount", "swap", "slice", "scope"];
    let has_kind =
        name.rsplit_once('.').is_some_and(|(_, kind)| kinds.contains(&kind) || ACTIVATOR_KINDS.contains(&kind));
    if has_kind { name.to_owned() } else { format!("{name}.service") }
}

/// Splits `db@main.service` into its template `db@.service` and the instance `main`. Returns `None` for any other kind
/// of name.
fn split_instance(unit: &str) -> Option<(String, &str)> {
    let (prefix, remainder) = unit.split_once('@')?;
    let (instance, kind) = remainder.rsplit_once('.')?;
    (!instance.is_empty()).then(|| (format!("{prefix}@.{kind}"), instance))
}

/// Returns the values of every assignment to a setting in the text of a unit.
pub(super) fn setting_values<'a>(text: &'a str, setting: &'a str) -> impl DoubleEndedIterator<Item = &'a str> {
    text.lines()
        .filter_map(move |line| line.trim().strip_prefix(setting)?.trim_start().strip_prefix('='))
        .map(str::trim)
}

/// Returns the unit name of a resource, and true if the unit comes from an init script. Returns `None` if the resource
/// does not run through systemd.
fn unit_of<'a>(scripts: &Scripts, resource: &'a ResourceSpec) -> Option<(&'a str, bool)> {
    match ScriptName::parse(&resource.agent) {
        _ if resource.kind != ResourceKind::Script => None,
        ScriptName::Unit(name) => Some((name, false)),
        ScriptName::Ocf { .. } => None,
        ScriptName::Plain(name) => match scripts.locate_agent(name)? {
            (AgentClass::Lsb, _) => Some((name, true)),
            (_, path) => path.iter().any(|part| part == "systemd").then_some((name, false)),
        },
    }
}

impl LocalEnvironment {
    /// Returns true if a resource cannot start on this node, because its systemd unit is masked.
    pub(crate) fn is_blocked_by_mask(&self, resource: &ResourceSpec) -> bool {
        let unit = unit_of(&self.scripts, resource).filter(|_| self.scripts.systemd_dir.is_dir());
        unit.is_some_and(|(name, is_init_script)| {
            let host = HostFiles::local();
            host.is_masked(name) && (!is_init_script || host.obeys_mask(name))
        })
    }
}

impl HostFiles {
    /// Returns true if an init script does nothing while its unit is masked. Debian's shell library enforces that, and a
    /// script without the library may still work.
    fn obeys_mask(&self, init_script: &str) -> bool {
        let loads_library =
            |line: &str| !line.trim_start().starts_with('#') && line.contains("/lib/lsb/init-functions");
        self.root.join("lib/lsb/init-functions.d/40-systemd").exists()
            && self.read_or_empty(&format!("etc/init.d/{init_script}")).lines().any(loads_library)
    }

    /// Warns about problems with the configured units that would otherwise appear only at a takeover.
    pub(super) fn check_units(&self, sources: &Sources, config: &Config) -> Vec<Diagnostic> {
        let scripts = super::environment::script_locations(Path::new(&sources.directory), NodeName::new("check"));
        let (mut resource_by_unit, mut warnings) = (BTreeMap::new(), Vec::new());
        for resource in all_resources(config) {
            let Some((name, is_init_script)) = unit_of(&scripts, resource) else { continue };
            let (agent, unit) = (&resource.agent, self.canonical_name(name));
            let mut warn = |code, title, help| {
                let (file, span) = hearth_config::locate_resource(sources, resource);
                warnings.push(warning(code, file, span, title, help));
            };

            match resource_by_unit.insert(unit.clone(), resource) {
                // The instances of a clone, and identical resources, do not conflict.
                Some(other) if other.primitive() == resource.primitive() => continue,
                Some(other) if (&other.agent, &other.args) == (agent, &resource.args) => continue,
                Some(other) => warn(
                    "same-unit",
                    format!("`{agent}` is the same unit as `{}`, so stopping one stops both", other.agent),
                    format!("list {unit} only once"),
                ),
                None => {}
            }

            if self.is_masked(name) {
                warn(
                    "masked-unit",
                    format!("`{agent}` is masked, so the cluster cannot start it on this node either"),
                    format!("systemctl unmask {unit}; to keep it from starting at boot `disable` is enough"),
                );
            }

            let arguments: Vec<&str> = resource.configured_args().map(String::as_str).collect();
            if !is_init_script && !arguments.is_empty() {
                let title = format!("{unit} takes no arguments, so `{}` has no effect", arguments.join("::"));
                warn("unit-argument", title, "configure the unit in its own files".to_owned());
            }
            if !is_init_script && self.is_transient_oneshot(&unit) {
                let title =
                    format!("{unit} becomes inactive when it has done its work, which the cluster treats as a failure");
                warn("oneshot-unit", title, format!("set RemainAfterExit=yes in [Service]: systemctl edit {unit}"));
            }
        }
        warnings
    }

    /// Returns true if the unit is `Type=oneshot` without `RemainAfterExit`, so that it becomes inactive after it has
    /// run.
    fn is_transient_oneshot(&self, unit: &str) -> bool {
        let text = self.unit_text(unit);
        let last = |setting| setting_values(&text, setting).next_back();
        last("Type") == Some("oneshot") && !matches!(last("RemainAfterExit"), Some("yes" | "true" | "on" | "1"))
    }

    /// Returns the file of a unit followed by its drop-ins, including those of its template and its aliases.
    pub(super) fn unit_text(&self, unit: &str) -> String {
        let template = split_instance(unit).map(|(template, _)| template);
        let file = self.unit_file(unit).or_else(|| self.unit_file(template.as_ref()?));
        let mut text = file.and_then(|path| super::read_text(&path).ok().flatten()).unwrap_or_default();

        let directories =
            template.iter().map(String::as_str).chain([unit]).flat_map(|name| self.config_directories(name, ".d"));
        let mut drop_ins = BTreeMap::new();
        for directory in directories {
            for name in self.list_directory(&directory).into_iter().filter(|name| name.ends_with(".conf")) {
                drop_ins.entry(name.clone()).or_insert_with(|| format!("{directory}/{name}"));
            }
        }
        text.extend(drop_ins.values().map(|path| format!("\n{}", self.read_or_empty(path))));
        text
    }

    /// Returns the directories such as `UNIT.d` or `UNIT.wants` that apply to a unit, under any of its names.
    fn config_directories(&self, unit: &str, suffix: &str) -> Vec<String> {
        let applies = |name: &String| name.strip_suffix(suffix).is_some_and(|name| self.canonical_name(name) == unit);
        let matching_in = |directory: &str| -> Vec<String> {
            self.list_directory(directory)
                .into_iter()
                .filter(applies)
                .map(|name| format!("{directory}/{name}"))
                .collect()
        };
        UNIT_DIRECTORIES.into_iter().flat_map(matching_in).collect()
    }

    /// Returns the units that `unit` starts and that name it in their `PartOf=` setting. Links that systemd generators
    /// create are not considered.
    pub(super) fn dependent_units(&self, unit: &str) -> Vec<String> {
        let text = self.unit_text(unit);
        let declared = ["Wants", "Requires", "BindsTo"].into_iter().flat_map(|setting| setting_values(&text, setting));
        let linked = [".wants", ".requires"].into_iter().flat_map(|suffix| self.config_directories(unit, suffix));
        let started = declared
            .flat_map(str::split_whitespace)
            .map(str::to_owned)
            .chain(linked.flat_map(|directory| self.list_directory(&directory)));

        let is_part = |part: &String| {
            setting_values(&self.unit_text(part), "PartOf")
                .flat_map(str::split_whitespace)
                .any(|name| self.canonical_name(name) == unit)
        };
        started.map(|name| self.canonical_name(&name)).filter(is_part).collect()
    }

    /// Returns the path of the file that systemd reads for a unit.
    fn unit_file(&self, unit: &str) -> Option<PathBuf> {
        let paths = UNIT_DIRECTORIES.iter().map(|directory| self.root.join(directory).join(unit));
        paths.into_iter().find(|path| path.symlink_metadata().is_ok())
    }

    /// Returns the name of a unit after following its aliases, or `None` if systemd has no unit file for that name.
    pub(super) fn resolve_unit(&self, name: &str) -> Option<String> {
        let name = with_unit_suffix(name);
        self.unit_file(&name).or_else(|| self.unit_file(&split_instance(&name)?.0))?;
        std::iter::successors(Some(name), |name| self.alias_target(name)).take(MAX_ALIAS_DEPTH).last()
    }

    /// Returns the unit that a name, or its template, is an alias of.
    fn alias_target(&self, name: &str) -> Option<String> {
        let instance = split_instance(name);
        let path = self.unit_file(name).or_else(|| self.unit_file(&instance.as_ref()?.0))?;
        let target = std::fs::read_link(path).ok()?;

        // A link to a file outside the unit directories only supplies the content; the name stays.
        let directory = target.parent()?;
        if directory.is_absolute() && !UNIT_DIRECTORIES.iter().any(|unit_directory| directory.ends_with(unit_directory))
        {
            return None;
        }

        let target = target.file_name()?.to_str()?;
        let target = match instance {
            Some((_, instance)) => target.replacen("@.", &format!("@{instance}."), 1),
            None => target.to_owned(),
        };
        (target != name && with_unit_suffix(&target) == target).then_some(target)
    }

    /// Returns the name of a unit after following its aliases. Without a unit file, returns the given name with its
    /// type suffix.
    pub(super) fn canonical_name(&self, name: &str) -> String {
        self.resolve_unit(name).unwrap_or_else(|| with_unit_suffix(name))
    }

    /// Returns true if the unit is masked, so that systemd refuses every start.
    pub(super) fn is_masked(&self, name: &str) -> bool {
        let unit = self.canonical_name(name);
        let path = self.unit_file(&unit).or_else(|| self.unit_file(&split_instance(&unit)?.0));
        path.is_some_and(|path| std::fs::read_link(path).is_ok_and(|target| target == Path::new("/dev/null")))
    }

    /// Returns the command that keeps the init system from starting a service at boot, or `None` if the service does
    /// not start at boot.
    pub(super) fn boot_disable_command(&self, name: &str) -> Option<String> {
        if self.is_masked(name) {
            return None;
        }

        let unit = self.resolve_unit(name);
        let wanted = self.canonical_name(name);
        // Some units start instances of a template, as Debian's postgresql.service does.
        let others = self.wanted_units_in("run/systemd/generator").filter(|(_, wants)| wants.contains(&wanted));
        let found =
            self.find_enabled(&wanted).or_else(|| others.filter_map(|(other, _)| self.find_enabled(&other)).next());
        if let Some(found) = found {
            return Some(format!("systemctl disable {found}"));
        }

        // systemd ignores SysV links for a service that has a unit file.
        if unit.is_some() {
            return None;
        }
        let is_link = |link: &String| link.strip_prefix('S').is_some_and(|suffix| suffix.get(2..) == Some(name));
        if (2..=5).any(|level| self.list_directory(&format!("etc/rc{level}.d")).iter().any(is_link)) {
            return Some(format!("update-rc.d {name} disable (or: chkconfig {name} off)"));
        }
        let is_in_openrc_runlevel = self.list_directory("etc/runlevels/default").iter().any(|service| service == name);
        is_in_openrc_runlevel.then(|| format!("rc-update del {name}"))
    }

    /// Returns the enabled unit that starts `unit` at boot: the unit itself, or its socket, timer or path unit.
    fn find_enabled(&self, unit: &str) -> Option<String> {
        let (stem, kind) = unit.rsplit_once('.')?;
        let activators = ACTIVATOR_KINDS.iter().filter(|_| kind == "service").map(|kind| format!("{stem}.{kind}"));
        let names: Vec<String> = [unit.to_owned()].into_iter().chain(activators).collect();
        self.wanted_units_in("etc/systemd/system")
            .find_map(|(_, wants)| wants.into_iter().find(|name| names.contains(&self.canonical_name(name))))
    }

    /// Returns each unit that has a `.wants` or `.requires` directory below `directory`, with the units that are linked
    /// there.
    fn wanted_units_in(&self, directory: &'static str) -> impl Iterator<Item = (String, Vec<String>)> {
        let owner = |name: &str| name.strip_suffix(".wants").or(name.strip_suffix(".requires")).map(str::to_owned);
        let found = self.list_directory(directory).into_iter().filter_map(move |name| Some((owner(&name)?, name)));
        found.map(move |(owner, name)| (owner, self.list_directory(&format!("{directory}/{name}"))))
    }
}

#[cfg(test)]
mod tests {
    use super::super::survey::{fake_host, service_names};

    /// Harm: after a reboot, a database runs on both nodes outside the cluster's control.
    #[test]
    fn services_that_start_at_boot_are_found_by_their_links() {
        let wants = "etc/systemd/system/multi-user.target.wants";
        let files = [("lib/systemd/system/nginx.service", ""), ("lib/systemd/system/idle.service", "")];
        let links = [
            (format!("{wants}/nginx.service"), "/lib/systemd/system/nginx.service"),
            (format!("{wants}/mariadb.service"), "/lib/systemd/system/mariadb.service"),
            (format!("{wants}/ssh.socket"), "/lib/systemd/system/ssh.socket"),
            (format!("{wants}/backup.timer"), "/lib/systemd/system/backup.timer"),
            (format!("{wants}/pg.service"), "/lib/systemd/system/pg.service"),
            ("run/systemd/generator/pg.service.wants/pg@15-main.service".to_owned(), "/lib/systemd/system/pg@.service"),
            ("lib/systemd/system/mysql.service".to_owned(), "mariadb.service"),
            ("etc/rc3.d/S20postfix".to_owned(), "../init.d/postfix"),
            ("etc/rc3.d/K20apache2".to_owned(), "../init.d/apache2"),
            ("etc/rc3.d/S20idle".to_owned(), "../init.d/idle"),
        ];
        let links: Vec<(&str, &str)> = links.iter().map(|(name, target)| (name.as_str(), *target)).collect();
        let (_root, host) = fake_host(&files, &links);

        let disable_command = |name: &str| host.boot_disable_command(name).unwrap_or_default();
        assert_eq!(disable_command("nginx"), "systemctl disable nginx.service");
        assert_eq!(disable_command("mysql"), "systemctl disable mariadb.service");
        assert_eq!([disable_command("ssh.socket"), disable_command("ssh")], ["systemctl disable ssh.socket"; 2]);
        assert_eq!(disable_command("backup"), "systemctl disable backup.timer");
        assert_eq!(disable_command("pg@15-main"), "systemctl disable pg.service");
        assert!(disable_command("postfix").starts_with("update-rc.d postfix disable"));
        assert_eq!(
            [
                disable_command("apache2"),
                disable_command("idle"),
                disable_command("pg@14-old"),
                disable_command("nothing")
            ],
            ["", "", "", ""]
        );

        let first = |agent| {
            service_names(agent, &[]).into_iter().find_map(|name| host.boot_disable_command(name)).unwrap_or_default()
        };
        assert_eq!(first("systemd:nginx.service"), "systemctl disable nginx.service");
        assert_eq!(first("ocf:heartbeat:nginx"), "systemctl disable nginx.service");
        assert_eq!(first("ocf:heartbeat:mysql"), "systemctl disable mariadb.service");
    }

    /// Harm: a standby appears ready, but cannot start the service that it takes over.
    #[test]
    fn a_masked_unit_is_detected() {
        let files = [("lib/systemd/system/nginx.service", ""), ("lib/systemd/system/db.service", "")];
        let enabled = "etc/systemd/system/multi-user.target.wants/nginx.service";
        let masked = "etc/systemd/system/nginx.service";
        let (_root, host) = fake_host(&files, &[(masked, "/dev/null"), (enabled, "/lib/systemd/system/nginx.service")]);
        assert_eq!(host.boot_disable_command("nginx"), None);
        assert_eq!(
            ["nginx", "nginx.service", "db", "none"].map(|name| host.is_masked(name)),
            [true, true, false, false]
        );
    }

    /// Harm: an init script that works despite a masked unit is never started.
    #[test]
    fn only_init_scripts_with_debians_library_obey_a_mask() {
        let files = [
            ("etc/init.d/nginx", ". /lib/lsb/init-functions\n"),
            ("etc/init.d/own", "# . /lib/lsb/init-functions\n"),
            ("lib/lsb/init-functions.d/40-systemd", ""),
        ];
        for (files, expected) in [(&files[..], [true, false]), (&files[..2], [false, false])] {
            let (_root, host) = fake_host(files, &[]);
            assert_eq!(["nginx", "own"].map(|name| host.obeys_mask(name)), expected);
        }
    }

    /// Harm: a unit that the cluster knows by an alias is masked, enabled or listed twice, and `hearth check` is silent.
    #[test]
    fn an_alias_resolves_to_its_unit() {
        let files = [
            ("lib/systemd/system/store.service", ""),
            ("lib/systemd/system/job@.service", "[Service]\nType=oneshot\n"),
            ("etc/systemd/system/task@.service.d/stay.conf", "[Service]\nRemainAfterExit=yes\n"),
            ("lib/systemd/system/off.service", ""),
        ];
        let links = [
            ("lib/systemd/system/shop.service", "store.service"),
            ("etc/systemd/system/market.service", "/lib/systemd/system/shop.service"),
            ("etc/systemd/system/multi-user.target.wants/shop.service", "/lib/systemd/system/store.service"),
            ("lib/systemd/system/task@.service", "job@.service"),
            ("etc/systemd/system/job@a.service", "/lib/systemd/system/job@.service"),
            ("etc/systemd/system/own.service", "/opt/own/own-v2.service"),
            ("lib/systemd/system/dark.service", "off.service"),
            ("etc/systemd/system/off.service", "/dev/null"),
        ];
        let (_root, host) = fake_host(&files, &links);
        let names = ["market", "task@b", "job@a", "own"].map(|name| host.canonical_name(name));
        assert_eq!(names, ["store.service", "job@b.service", "job@a.service", "own.service"]);
        assert_eq!(host.boot_disable_command("market").as_deref(), Some("systemctl disable shop.service"));
        assert!(host.is_masked("dark") && !host.is_transient_oneshot("job@b.service"));
    }

    #[test]
    fn a_oneshot_unit_without_remain_after_exit_is_detected() {
        let once = "[Service]\nType=oneshot\nExecStart=/bin/true\n";
        let files = [
            ("lib/systemd/system/once.service", once),
            ("lib/systemd/system/job@.service", once),
            ("lib/systemd/system/stays.service", once),
            ("etc/systemd/system/stays.service.d/override.conf", "[Service]\nRemainAfterExit=yes\n"),
            ("lib/systemd/system/db.service", "[Service]\nExecStart=/bin/db\n"),
        ];
        let (_root, host) = fake_host(&files, &[]);
        let is_transient = ["once.service", "job@1.service", "stays.service", "db.service"]
            .map(|unit| host.is_transient_oneshot(unit));
        assert_eq!(is_transient, [true, true, false, false]);
    }
}
