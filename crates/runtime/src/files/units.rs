//! Units of systemd by their files: behind which name they are, whether they are masked, what starts them at boot.

use super::survey::{Machine, resources, warning};
use hearth_agents::script::Scripts;
use hearth_config::{Complaint, Config, Sources};
use hearth_types::{AgentClass, NodeName, ResourceKind, ResourceSpec, ScriptName};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const FOLDERS: [&str; 5] = [
    "etc/systemd/system",
    "run/systemd/system",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
];
/// Units that start the service of the same name.
const WAKERS: [&str; 3] = ["socket", "timer", "path"];
/// Longest chain of aliases that is followed.
const MAX_ALIASES: usize = 16;

/// With its kind; what ends otherwise is a service.
fn full(name: &str) -> String {
    let kinds = ["service", "target", "mount", "automount", "swap", "slice", "scope"];
    let has_kind = name.rsplit_once('.').is_some_and(|(_, kind)| kinds.contains(&kind) || WAKERS.contains(&kind));
    if has_kind { name.to_owned() } else { format!("{name}.service") }
}

/// Splits `db@main.service` into its template `db@.service` and the instance `main`; none for any other kind of name.
fn split_instance(unit: &str) -> Option<(String, &str)> {
    let (prefix, rest) = unit.split_once('@')?;
    let (instance, kind) = rest.rsplit_once('.')?;
    (!instance.is_empty()).then(|| (format!("{prefix}@.{kind}"), instance))
}

/// Returns the values of every assignment to a setting in the text of a unit.
pub(super) fn values<'a>(text: &'a str, setting: &'a str) -> impl DoubleEndedIterator<Item = &'a str> {
    text.lines()
        .filter_map(move |line| line.trim().strip_prefix(setting)?.trim_start().strip_prefix('='))
        .map(str::trim)
}

/// The unit by which a resource runs; none: systemd is not asked. `true`: by an init script.
fn unit_of<'a>(scripts: &Scripts, resource: &'a ResourceSpec) -> Option<(&'a str, bool)> {
    match ScriptName::of(&resource.agent) {
        _ if resource.kind != ResourceKind::Script => None,
        ScriptName::Unit(name) => Some((name, false)),
        ScriptName::Ocf { .. } => None,
        ScriptName::Plain(name) => match scripts.file_of(name)? {
            (AgentClass::Lsb, _) => Some((name, true)),
            (_, path) => path.iter().any(|part| part == "systemd").then_some((name, false)),
        },
    }
}

impl Machine {
    /// What of the units that the files name nobody would learn before a takeover.
    pub(super) fn units(&self, sources: &Sources, config: &Config) -> Vec<Complaint> {
        let scripts = super::environment::scripts(Path::new(&sources.directory), NodeName::new("check"));
        let (mut known, mut found) = (BTreeMap::new(), Vec::new());
        for resource in resources(config) {
            let Some((name, by_script)) = unit_of(&scripts, resource) else { continue };
            let (agent, unit) = (&resource.agent, self.named(name));
            let mut tell = |code, title, help| {
                let (file, place) = hearth_config::place_of(sources, resource);
                found.push(warning(code, file, place, title, help));
            };
            match known.insert(unit.clone(), resource) {
                // Copies of a clone are alike.
                Some(other) if (&other.agent, &other.args) == (agent, &resource.args) => continue,
                Some(other) => tell(
                    "same-unit",
                    format!("`{agent}` is the same unit as `{}`, so stopping one stops both", other.agent),
                    format!("list {unit} only once"),
                ),
                None => {}
            }
            if self.is_masked(name) {
                tell(
                    "masked-unit",
                    format!("`{agent}` is masked, so the cluster cannot start it on this node either"),
                    format!("systemctl unmask {unit}; to keep it from starting at boot `disable` is enough"),
                );
            }
            let arguments: Vec<&str> = resource.own_args().map(String::as_str).collect();
            if !by_script && !arguments.is_empty() {
                let title = format!("{unit} takes no arguments, so `{}` has no effect", arguments.join("::"));
                tell("unit-argument", title, "configure the unit in its own files".to_owned());
            }
            if !by_script && self.ends_at_once(&unit) {
                let title =
                    format!("{unit} becomes inactive when it has done its work, which the cluster treats as a failure");
                tell("oneshot-unit", title, format!("set RemainAfterExit=yes in [Service]: systemctl edit {unit}"));
            }
        }
        found
    }

    /// Whether it only does something, and has stopped after that.
    fn ends_at_once(&self, unit: &str) -> bool {
        let text = self.unit_text(unit);
        let last = |setting| values(&text, setting).next_back();
        last("Type") == Some("oneshot") && !matches!(last("RemainAfterExit"), Some("yes" | "true" | "on" | "1"))
    }

    /// Returns the file of a unit followed by its drop-ins, including those of its template and its aliases.
    pub(super) fn unit_text(&self, unit: &str) -> String {
        let template = split_instance(unit).map(|(template, _)| template);
        let file = self.unit_file(unit).or_else(|| self.unit_file(template.as_ref()?));
        let mut text = file.and_then(|path| super::read_text(&path).ok().flatten()).unwrap_or_default();
        let directories = template.iter().map(String::as_str).chain([unit]).flat_map(|it| self.directories(it, ".d"));
        let mut drop_ins = BTreeMap::new();
        for directory in directories {
            for name in self.names(&directory).into_iter().filter(|name| name.ends_with(".conf")) {
                drop_ins.entry(name.clone()).or_insert_with(|| format!("{directory}/{name}"));
            }
        }
        text.extend(drop_ins.values().map(|path| format!("\n{}", self.text(path))));
        text
    }

    /// Returns the directories such as `UNIT.d` or `UNIT.wants` that apply to a unit, under any of its names.
    fn directories(&self, unit: &str, suffix: &str) -> Vec<String> {
        let applies = |name: &String| name.strip_suffix(suffix).is_some_and(|name| self.named(name) == unit);
        let below = |folder: &str| -> Vec<String> {
            self.names(folder).into_iter().filter(applies).map(|name| format!("{folder}/{name}")).collect()
        };
        FOLDERS.into_iter().flat_map(below).collect()
    }

    /// Returns the units that a unit starts and that declare `PartOf=` it. Links that generators create are not seen.
    pub(super) fn parts(&self, unit: &str) -> Vec<String> {
        let text = self.unit_text(unit);
        let written = ["Wants", "Requires", "BindsTo"].into_iter().flat_map(|setting| values(&text, setting));
        let linked = [".wants", ".requires"].into_iter().flat_map(|suffix| self.directories(unit, suffix));
        let started =
            written.flat_map(str::split_whitespace).map(str::to_owned).chain(linked.flat_map(|it| self.names(&it)));
        let is_part = |part: &String| {
            values(&self.unit_text(part), "PartOf").flat_map(str::split_whitespace).any(|it| self.named(it) == unit)
        };
        started.map(|name| self.named(&name)).filter(is_part).collect()
    }

    /// The file that systemd reads for a unit.
    fn unit_file(&self, unit: &str) -> Option<PathBuf> {
        let paths = FOLDERS.iter().map(|folder| self.root.join(folder).join(unit));
        paths.into_iter().find(|path| path.symlink_metadata().is_ok())
    }

    /// Returns the name of a unit after following its aliases; none if systemd has no unit file for that name.
    pub(super) fn unit(&self, name: &str) -> Option<String> {
        let name = full(name);
        self.unit_file(&name).or_else(|| self.unit_file(&split_instance(&name)?.0))?;
        std::iter::successors(Some(name), |name| self.alias_target(name)).take(MAX_ALIASES).last()
    }

    /// Returns the unit that a name, or its template, is an alias of.
    fn alias_target(&self, name: &str) -> Option<String> {
        let instance = split_instance(name);
        let path = self.unit_file(name).or_else(|| self.unit_file(&instance.as_ref()?.0))?;
        let target = std::fs::read_link(path).ok()?;
        // A link to a file outside the unit directories only supplies the content; the name stays.
        let directory = target.parent()?;
        if directory.is_absolute() && !FOLDERS.iter().any(|folder| directory.ends_with(folder)) {
            return None;
        }
        let target = target.file_name()?.to_str()?;
        let target = match instance {
            Some((_, instance)) => target.replacen("@.", &format!("@{instance}."), 1),
            None => target.to_owned(),
        };
        (target != name && full(&target) == target).then_some(target)
    }

    /// The same; as it is written where there is none.
    pub(super) fn named(&self, name: &str) -> String {
        self.unit(name).unwrap_or_else(|| full(name))
    }

    /// Whether systemd starts it for nobody.
    pub(super) fn is_masked(&self, name: &str) -> bool {
        let unit = self.named(name);
        let path = self.unit_file(&unit).or_else(|| self.unit_file(&split_instance(&unit)?.0));
        path.is_some_and(|path| std::fs::read_link(path).is_ok_and(|target| target == Path::new("/dev/null")))
    }

    /// What keeps the init system from starting a service at boot; none: it does not.
    pub(super) fn at_boot(&self, name: &str) -> Option<String> {
        if self.is_masked(name) {
            return None;
        }
        let unit = self.unit(name);
        let wanted = self.named(name);
        // Some units start others that are made of a template, as Debian's postgresql.service does.
        let others = self.wants("run/systemd/generator").filter(|(_, wants)| wants.contains(&wanted));
        let found = self.enabled(&wanted).or_else(|| others.filter_map(|(other, _)| self.enabled(&other)).next());
        if let Some(found) = found {
            return Some(format!("systemctl disable {found}"));
        }
        // With a unit of its own systemd looks at no other links.
        if unit.is_some() {
            return None;
        }
        let is_link = |link: &String| link.strip_prefix('S').is_some_and(|it| it.get(2..) == Some(name));
        if (2..=5).any(|level| self.names(&format!("etc/rc{level}.d")).iter().any(is_link)) {
            return Some(format!("update-rc.d {name} disable (or: chkconfig {name} off)"));
        }
        let open_rc = self.names("etc/runlevels/default").iter().any(|it| it == name);
        open_rc.then(|| format!("rc-update del {name}"))
    }

    /// What is enabled of a unit: itself, or what starts it.
    fn enabled(&self, unit: &str) -> Option<String> {
        let (stem, kind) = unit.rsplit_once('.')?;
        let wakers = WAKERS.iter().filter(|_| kind == "service").map(|kind| format!("{stem}.{kind}"));
        let names: Vec<String> = [unit.to_owned()].into_iter().chain(wakers).collect();
        self.wants("etc/systemd/system")
            .find_map(|(_, wants)| wants.into_iter().find(|it| names.contains(&self.named(it))))
    }

    /// Units that start others, by the links in a folder, and those.
    fn wants(&self, folder: &'static str) -> impl Iterator<Item = (String, Vec<String>)> {
        let owner = |name: &str| name.strip_suffix(".wants").or(name.strip_suffix(".requires")).map(str::to_owned);
        let found = self.names(folder).into_iter().filter_map(move |name| Some((owner(&name)?, name)));
        found.map(move |(owner, name)| (owner, self.names(&format!("{folder}/{name}"))))
    }
}

#[cfg(test)]
mod tests {
    use super::super::survey::{machine, services_of};

    /// Harm: a database runs on both machines after a reboot, beside the cluster.
    #[test]
    fn what_the_init_system_starts_is_found_by_its_links() {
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
        let (_folder, machine) = machine(&files, &links);
        let off = |name: &str| machine.at_boot(name).unwrap_or_default();
        assert_eq!(off("nginx"), "systemctl disable nginx.service");
        assert_eq!(off("mysql"), "systemctl disable mariadb.service");
        assert_eq!([off("ssh.socket"), off("ssh")], ["systemctl disable ssh.socket"; 2]);
        assert_eq!(off("backup"), "systemctl disable backup.timer");
        assert_eq!(off("pg@15-main"), "systemctl disable pg.service");
        assert!(off("postfix").starts_with("update-rc.d postfix disable"));
        assert_eq!([off("apache2"), off("idle"), off("pg@14-old"), off("nothing")], ["", "", "", ""]);
        let first = |agent| services_of(agent).into_iter().find_map(|name| machine.at_boot(name)).unwrap_or_default();
        assert_eq!(first("systemd:nginx.service"), "systemctl disable nginx.service");
        assert_eq!(first("ocf:heartbeat:nginx"), "systemctl disable nginx.service");
        assert_eq!(first("ocf:heartbeat:mysql"), "systemctl disable mariadb.service");
    }

    /// Harm: a standby looks ready, and cannot start what it takes over.
    #[test]
    fn a_masked_unit_is_seen() {
        let files = [("lib/systemd/system/nginx.service", ""), ("lib/systemd/system/db.service", "")];
        let enabled = "etc/systemd/system/multi-user.target.wants/nginx.service";
        let masked = "etc/systemd/system/nginx.service";
        let (_folder, machine) =
            machine(&files, &[(masked, "/dev/null"), (enabled, "/lib/systemd/system/nginx.service")]);
        assert_eq!(machine.at_boot("nginx"), None);
        assert_eq!(
            ["nginx", "nginx.service", "db", "none"].map(|name| machine.is_masked(name)),
            [true, true, false, false]
        );
    }

    /// Harm: a unit that the cluster knows by an alias is masked, enabled or listed twice, and `hearth check` is silent.
    #[test]
    fn an_alias_stands_for_its_unit() {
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
        let (_folder, machine) = machine(&files, &links);
        let names = ["market", "task@b", "job@a", "own"].map(|name| machine.named(name));
        assert_eq!(names, ["store.service", "job@b.service", "job@a.service", "own.service"]);
        assert_eq!(machine.at_boot("market").as_deref(), Some("systemctl disable shop.service"));
        assert!(machine.is_masked("dark") && !machine.ends_at_once("job@b.service"));
    }

    #[test]
    fn a_unit_that_only_does_something_is_seen() {
        let once = "[Service]\nType=oneshot\nExecStart=/bin/true\n";
        let files = [
            ("lib/systemd/system/once.service", once),
            ("lib/systemd/system/job@.service", once),
            ("lib/systemd/system/stays.service", once),
            ("etc/systemd/system/stays.service.d/override.conf", "[Service]\nRemainAfterExit=yes\n"),
            ("lib/systemd/system/db.service", "[Service]\nExecStart=/bin/db\n"),
        ];
        let (_folder, machine) = machine(&files, &[]);
        let ends =
            ["once.service", "job@1.service", "stays.service", "db.service"].map(|unit| machine.ends_at_once(unit));
        assert_eq!(ends, [true, true, false, false]);
    }
}
