//! Tests whether this node has the units, accounts and files that a systemd unit needs to start.

use super::conditions::test_conditions;
use super::mount_unit;
use super::readiness::not_tested;
use super::service::{SystemdService, UnitSnapshot};
use super::state::UnitState;
use super::systemd::SystemdClient;
use crate::check::run_command;
use crate::process::Termination;
use crate::readiness::{ReadinessContext, TEST_TIMEOUT};
use hearth_types::{Readiness, ReadinessError};
use std::path::Path;

/// The properties that the tests read, apart from those in the lists below.
const PROPERTIES: &str = "ExecStartPre,ExecStart,EnvironmentFiles,User,Group,SupplementaryGroups,DynamicUser,WorkingDirectory,\
    BindPaths,BindReadOnlyPaths,TemporaryFileSystem,Requires,BindsTo,Requisite";
/// The properties that give a unit files which the host does not have at the same paths.
const OWN_VIEWS: &str = "RootDirectory,RootImage,MountImages,ExtensionImages,ExtensionDirectories";
/// The lists of paths that must exist, unless they have the prefix `-`.
const SANDBOX_PATHS: &str = "ReadWritePaths,ReadOnlyPaths,InaccessiblePaths,ExecPaths,NoExecPaths";
/// The properties that name directories which systemd creates, each with their parent. Those in /run are never required.
const CREATED_DIRS: [(&str, &str); 4] = [
    ("StateDirectory,StateDirectorySymlink", "/var/lib"),
    ("CacheDirectory,CacheDirectorySymlink", "/var/cache"),
    ("LogsDirectory,LogsDirectorySymlink", "/var/log"),
    ("ConfigurationDirectory", "/etc"),
];
/// The interpreters whose first operand is a script, without their version numbers.
const INTERPRETERS: [&str; 11] =
    ["bash", "dash", "java", "lua", "node", "nodejs", "perl", "php", "python", "ruby", "sh"];
/// The options of interpreters that take no argument and still require a script.
const PLAIN_OPTIONS: [&str; 9] = ["-B", "-O", "-OO", "-T", "-eu", "-jar", "-server", "-u", "-w"];
/// The extensions of scripts that an interpreter takes literally, without searching for them.
const SCRIPT_EXTENSIONS: [&str; 8] = [".jar", ".js", ".lua", ".mjs", ".php", ".pl", ".py", ".rb"];
/// The unit of the root file system. It is always active, and systemctl would take its name for an option.
const ROOT_MOUNT: &str = "-.mount";
/// The exit code of getent(1) for an unknown name.
const GETENT_NOT_FOUND: i32 = 2;

/// Tests a unit and its parts.
pub(super) async fn test_service(context: &ReadinessContext<'_>, service: &SystemdService) -> Readiness {
    let snapshot = service.snapshot().await.map_err(not_tested)?;
    require_loaded(context, &service.name, &snapshot.unit.load_state)?;
    let mut results = Vec::new();
    for unit in snapshot.all() {
        results.push(test_unit(*context, &service.control, &snapshot, unit).await);
    }
    combine(results)
}

/// Returns the first failure, or else the first test that cannot tell, which must not hide a failure.
fn combine(results: impl IntoIterator<Item = Readiness>) -> Readiness {
    let errors = results.into_iter().filter_map(Result::err);
    errors.min_by_key(|error| matches!(error, ReadinessError::NotTested(_))).map_or(Ok(()), Err)
}

fn require_loaded(context: &ReadinessContext<'_>, unit: &str, load_state: &str) -> Readiness {
    context.require_visible(&Path::new("/etc/systemd/system").join(unit))?;
    let reason = format!("systemd cannot load {unit} ({load_state})");
    match load_state {
        "loaded" => Ok(()),
        // The unit of a mount point exists once something is mounted there.
        "not-found" if unit.ends_with(".mount") => Err(context.missing_unless_created(reason)),
        _ => Err(ReadinessError::Failed(reason)),
    }
}

async fn test_unit(
    mut context: ReadinessContext<'_>,
    control: &SystemdClient,
    snapshot: &UnitSnapshot,
    unit: &UnitState,
) -> Readiness {
    // A service or mount that systemd starts first may provide as much as an earlier resource.
    let is_started = |name: &&String| snapshot.all().any(|other| other.started_with.contains(name));
    let earlier = unit
        .after
        .iter()
        .filter(is_started)
        .filter(|it| it.ends_with(".service") || (it.ends_with(".mount") && *it != ROOT_MOUNT));
    let earlier = control.query_units(&earlier.collect::<Vec<_>>()).await.map_err(not_tested)?;
    context.follows_script |= earlier.iter().any(|other| other.load_state == "loaded" && !other.is_up());

    let conditions = test_conditions(&context, control, &unit.name, "Conditions").await;
    // systemd skips such a part, and the start succeeds.
    if unit.name != snapshot.unit.name && matches!(conditions, Err(ReadinessError::Failed(_))) {
        return Ok(());
    }

    let created = CREATED_DIRS.map(|(names, _)| names).join(",");
    let properties = format!("--property={PROPERTIES},{OWN_VIEWS},{SANDBOX_PATHS},{created}");
    let output = control.systemctl(&["show", &properties, "--", &unit.name], TEST_TIMEOUT).await.map_err(not_tested)?;
    let test = UnitTest { context, unit, output };
    let asserts = test_conditions(&context, control, &unit.name, "Asserts").await;
    combine([test.test_dependencies(control).await, test.test_execution().await, conditions, asserts])
}

/// The test of one unit's settings.
struct UnitTest<'a> {
    context: ReadinessContext<'a>,
    unit: &'a UnitState,
    /// The output of `systemctl show`.
    output: String,
}

impl UnitTest<'_> {
    /// Returns the values, unless they are empty, of the properties in a comma-separated list.
    fn values(&self, names: &'static str) -> impl Iterator<Item = &str> {
        let settings = self.output.lines().filter_map(|line| line.split_once('='));
        settings.filter(move |(name, value)| !value.is_empty() && names.split(',').any(|it| it == *name)).map(|it| it.1)
    }

    fn words(&self, names: &'static str) -> impl Iterator<Item = &str> {
        self.values(names).flat_map(str::split_whitespace)
    }

    async fn test_dependencies(&self, control: &SystemdClient) -> Readiness {
        let UnitTest { context, unit, .. } = self;
        let is_absent = |name: &str| context.absent_mounts.iter().any(|mount| mount_unit(mount) == name);
        // systemctl quotes a name that contains a backslash.
        let required =
            self.words("Requires,BindsTo,Requisite").map(|name| name.trim_matches('"').replace("\\\\", "\\"));
        let required: Vec<String> =
            required.filter(|name| !name.ends_with(".slice") && name != ROOT_MOUNT && !is_absent(name)).collect();
        combine(control.query_units(&required).await.map_err(not_tested)?.iter().map(|other| {
            require_loaded(context, &other.name, &other.load_state)?;
            // systemd starts neither a device nor a `Requisite=`.
            match other.is_active() || (unit.started_with.contains(&other.name) && !other.name.ends_with(".device")) {
                true => Ok(()),
                false => {
                    Err(context
                        .missing_unless_created(format!("{} needs {}, which is not active", unit.name, other.name)))
                }
            }
        }))
    }

    /// Tests what systemd needs to run the unit's commands.
    async fn test_execution(&self) -> Readiness {
        let context = &self.context;
        if self.values(OWN_VIEWS).next().is_some() {
            self.values("RootDirectory,RootImage").try_for_each(|root| self.test_path(context, root))?;
            return Err(ReadinessError::NotTested(format!("{} has its own view of the files", self.unit.name)));
        }

        let mut results = Vec::new();
        for (property, database) in [("User", "passwd"), ("Group", "group"), ("SupplementaryGroups", "group")] {
            let is_dynamic = property != "SupplementaryGroups" && self.values("DynamicUser").any(|value| value != "no");
            for name in self.words(property).filter(|name| !is_dynamic && name.parse::<u32>().is_err()) {
                results.push(self.test_account(property, database, name).await);
            }
        }

        // `ExecStartPre=` may create any file but the working directory, which it needs too. systemctl prints `!` for `-`.
        let follows_script = context.follows_script || self.values("ExecStartPre").next().is_some();
        let prepared = &ReadinessContext { follows_script, ..*context };
        results.extend(self.values("WorkingDirectory").map(|path| self.test_path(context, path)));
        results.extend(self.words(SANDBOX_PATHS).map(|path| self.test_path(prepared, path.trim_start_matches('+'))));
        let sources = self.words("BindPaths,BindReadOnlyPaths").filter_map(|bind| Some(bind.split_once(':')?.0));
        results.extend(sources.map(|path| self.test_path(prepared, path)));

        for command in self.values("ExecStartPre,ExecStart").filter(|command| command.contains("; ignore_errors=no ;"))
        {
            let field = |name| command.split(" ; ").find_map(|field| field.strip_prefix(name)).unwrap_or_default();
            let program = field("{ path=");
            if !self.is_provided(program.as_ref()) {
                results.push(context.test_program(program));
            }
            results.extend(self.find_script(program, field("argv[]=")).map(|path| self.test_path(prepared, &path)));
        }
        let files = self.values("EnvironmentFiles").filter_map(|file| file.strip_suffix(" (ignore_errors=no)"));
        results
            .extend(files.filter(|file| !file.contains(['*', '?', '['])).map(|file| context.test_path(file.as_ref())));
        combine(results)
    }

    async fn test_account(&self, property: &str, database: &str, name: &str) -> Readiness {
        let args = [database.into(), name.into()];
        let (lookup, _) = run_command(self.context.scripts, "getent", &args, TEST_TIMEOUT).await.map_err(not_tested)?;
        if lookup.termination == Termination::Exited(GETENT_NOT_FOUND) {
            return Err(ReadinessError::Failed(format!(
                "{} has {property}={name}, which does not exist",
                self.unit.name
            )));
        }
        let home = lookup.stdout.split(':').nth(5).filter(|_| self.values("WorkingDirectory").any(|path| path == "~"));
        home.map_or(Ok(()), |home| self.test_path(&self.context, home))
    }

    /// Tests whether a path will exist when the unit starts. Passes for anything but an absolute path, such as an optional one.
    fn test_path(&self, context: &ReadinessContext<'_>, text: &str) -> Readiness {
        let path = Path::new(text);
        context.require_visible(path)?;
        if !path.is_absolute() || self.is_provided(path) || path.try_exists().unwrap_or(true) {
            return Ok(());
        }
        context.require_settled(path)?;
        Err(ReadinessError::Failed(format!("{} needs {text}, which does not exist", self.unit.name)))
    }

    /// Returns true if systemd creates `path` for the unit, or mounts something at or above it.
    fn is_provided(&self, path: &Path) -> bool {
        let binds = self.words("BindPaths,BindReadOnlyPaths").filter_map(|bind| bind.split_once(':'));
        let targets = binds.filter_map(|(source, rest)| rest.split(':').next().filter(|target| *target != source));
        let mut mounts = targets.chain(self.words("TemporaryFileSystem").filter_map(|mount| mount.split(':').next()));
        let is_created = |(names, parent)| {
            self.words(names).flat_map(|it| it.split(':')).any(|name| Path::new(parent).join(name).starts_with(path))
        };
        mounts.any(|mount| Path::new(mount).is_absolute() && path.starts_with(mount))
            || CREATED_DIRS.into_iter().any(is_created)
    }

    /// Returns the path of the script that a command passes to an interpreter, unless there is any doubt about it.
    fn find_script(&self, program: &str, argv: &str) -> Option<String> {
        let mut words = argv.split(' ').skip(1);
        let program = if program.ends_with("/env") { words.next()? } else { program };
        let name = program.rsplit('/').next()?.trim_end_matches(|last: char| last.is_ascii_digit() || last == '.');
        let is_java_option = |word: &str| name == "java" && (word.starts_with("-D") || word.starts_with("-X"));
        let operands = Vec::from_iter(words.skip_while(|word| PLAIN_OPTIONS.contains(word) || is_java_option(word)));
        let script = operands.first().filter(|word| INTERPRETERS.contains(&name) && !word.starts_with('-'))?;
        // Node.js tries several extensions, and a shell searches the `PATH`.
        let is_literal = SCRIPT_EXTENSIONS.iter().any(|extension| script.ends_with(extension))
            || (script.starts_with('/') && !name.starts_with("node"));

        // systemctl does not quote the arguments, so the script's name may continue in the following words.
        let directory = Path::new(self.values("WorkingDirectory").next().unwrap_or("/"));
        let mut paths = (1..=operands.len()).map(|count| directory.join(operands[..count].join(" ")));
        let path = paths.clone().find(|path| path.exists()).or(paths.next())?;
        (is_literal && !script.contains('$')).then(|| path.display().to_string())
    }
}
