//! Finds and parses the files that define virtual servers, and renders their diagnostics.

use crate::config::files::{LocalEnvironment, read_text, render_file};
use hearth_config::{Config, Environment};
use hearth_director::balance::{CheckKind, VirtualServer};
use hearth_director::{BalancerConfig, ldirectord, short};
use hearth_lvs::check::pattern_error;
use hearth_types::diagnostic::{Diagnostic, Level, error, warning};
use hearth_types::{GroupSpec, ResourceSpec};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The agent name of a resource that refers to an ldirectord file.
const LDIRECTORD_AGENT: &str = "ldirectord";
/// The agent name of a resource that refers to a `.balance` file by its name without the extension.
const BALANCE_AGENT: &str = "balance";
/// The agents of the resources that have a director.
pub const DIRECTOR_AGENTS: [&str; 2] = [LDIRECTORD_AGENT, BALANCE_AGENT];
const BALANCE_EXTENSION: &str = ".balance";
/// The file of an `ldirectord` resource that has no argument.
const DEFAULT_LDIRECTORD_FILE: &str = "ldirectord.cf";
/// The maximum number of files that are read for one director, including those named by `execute`.
const MAX_FILES: usize = 32;

/// A file of virtual servers that has been read and parsed.
pub struct DirectorFile {
    /// The path from which the file was read.
    pub path: PathBuf,
    /// The text of the file, decoded to UTF-8.
    text: String,
    /// The parser's errors and warnings.
    diagnostics: Vec<Diagnostic>,
}

/// The result of reading a resource's file and the files that it includes.
#[derive(Default)]
pub struct DirectorConfig {
    /// All files that were read, starting with the resource's own file.
    pub files: Vec<DirectorFile>,
    /// One message for each file that is missing or is not readable as text.
    pub read_errors: Vec<String>,
    /// The paths whose change, creation or removal may change this result.
    pub(super) searched_paths: Vec<PathBuf>,
    /// The merged configuration, or `None` if there is any error.
    pub balancer: Option<BalancerConfig>,
}

/// Returns the name of a director resource's file, or `None` for any other resource.
pub fn director_file_name(resource: &ResourceSpec) -> Option<String> {
    let name = resource.args.first();
    match resource.agent.as_str() {
        LDIRECTORD_AGENT => Some(name.map_or(DEFAULT_LDIRECTORD_FILE, String::as_str).to_owned()),
        BALANCE_AGENT => Some(format!("{}{BALANCE_EXTENSION}", name.map_or("", String::as_str))),
        _ => None,
    }
}

/// Returns true if the resource defines virtual servers. A `balance` resource does so only if its file exists, because
/// a site may have its own script of that name.
fn is_director(directory: &Path, resource: &ResourceSpec) -> bool {
    resource.agent == LDIRECTORD_AGENT
        || director_file_name(resource).is_some_and(|name| locate_file(directory, &name).is_file())
}

/// Returns true if Hearth itself implements this load balancing resource, for which a Heartbeat cluster used a script.
pub fn is_built_in(directory: &Path, resource: &ResourceSpec) -> bool {
    (resource.agent == super::client::SYNC_AGENT || is_director(directory, resource))
        && !LocalEnvironment::new(directory).is_site_script(resource)
}

fn candidate_paths(directory: &Path, name: &str) -> [PathBuf; 2] {
    [directory.join(name), directory.join("conf").join(name)]
}

/// Returns the path of the file `name` in `directory` or its `conf` subdirectory. Returns the former if neither exists.
fn locate_file(directory: &Path, name: &str) -> PathBuf {
    let candidates = candidate_paths(directory, name);
    candidates.iter().find(|path| path.is_file()).unwrap_or(&candidates[0]).clone()
}

/// Reads a file and the files that it includes. May query a name server to resolve the names in them.
pub fn read_director_config(directory: &Path, name: &str) -> DirectorConfig {
    read_in_environment(directory, name, &LocalEnvironment::new(directory))
}

pub(super) fn read_in_environment(directory: &Path, name: &str, system: &LocalEnvironment) -> DirectorConfig {
    let (mut config, mut names, mut merged) =
        (DirectorConfig::default(), vec![name.to_owned()], BalancerConfig::default());
    let (mut index, mut is_valid) = (0, true);

    while let Some(name) = names.get(index).cloned() {
        index += 1;
        config.searched_paths.extend(candidate_paths(directory, &name));
        let path = locate_file(directory, &name);
        let text = match read_text(&path) {
            Ok(Some(text)) => text,
            Ok(None) => {
                config.read_errors.push(format!("{} does not exist", path.display()));
                continue;
            }
            Err(error) => {
                config.read_errors.push(format!("{}: {error}", path.display()));
                continue;
            }
        };

        crate::secrets::collect(|secrets| secrets.add_parameter_file(&text));
        let is_short = name.ends_with(BALANCE_EXTENSION);
        let parsed = if is_short { short::parse(&text, system) } else { ldirectord::parse(&text, system) };
        let mut diagnostics = parsed.diagnostics;
        let balancer = parsed.balancer.unwrap_or_default();
        diagnostics.extend(balancer.servers.iter().filter_map(|server| check_patterns(&text, server)));
        is_valid &= diagnostics.iter().all(|diagnostic| diagnostic.level < Level::Error);

        let included: Vec<_> = balancer.included_files.iter().filter(|file| !names.contains(file)).cloned().collect();
        names.extend(included);
        let ignored = names.split_off(names.len().min(MAX_FILES));
        diagnostics.extend(ignored.iter().map(|name| ignored_file_warning(&text, name)));
        merged.autoreload |= balancer.autoreload;
        merged.maintenance_dir = merged.maintenance_dir.or(balancer.maintenance_dir);
        merged.servers.extend(balancer.servers);
        config.files.push(DirectorFile { path, text, diagnostics });
    }

    config.balancer = (is_valid && config.read_errors.is_empty()).then_some(merged);
    config
}

/// Returns the warning for the file `name`, which `text` includes after [`MAX_FILES`] has been reached.
fn ignored_file_warning(text: &str, name: &str) -> Diagnostic {
    let span = text.rfind(name).map_or(0..0, |at| at..at + name.len());
    let title = format!("{name} is ignored, because a director reads at most {MAX_FILES} files");
    warning("too-many-files", span, title)
        .label("its virtual servers are not installed")
        .help("merge some of the files")
}

/// Returns an error for the first pattern that is not a valid regular expression. Such a pattern would mark every real
/// server as down.
fn check_patterns(text: &str, server: &VirtualServer) -> Option<Diagnostic> {
    let patterns = server.servers.iter().filter_map(|real| match &real.check.kind {
        CheckKind::Http(http) => http.pattern.as_ref(),
        CheckKind::Text { pattern, .. } | CheckKind::Dns { expect: pattern, .. } => pattern.as_ref(),
        _ => None,
    });
    let (pattern, reason) = patterns.filter_map(|pattern| Some((pattern, pattern_error(pattern)?))).next()?;

    let span = text.find(pattern.as_str()).map_or(0..0, |at| at..at + pattern.len());
    let diagnostic = error("bad-pattern", span, format!("invalid regular expression: {reason}"));
    let help =
        "look-around and back-references are not supported; write \\ before a special character to match it literally";
    Some(diagnostic.label("every real server would be down").help(help))
}

impl DirectorConfig {
    /// Renders all diagnostics for an operator, with colours if `colour` is true.
    pub fn render(&self, colour: bool) -> String {
        let mut out = String::new();
        for file in &self.files {
            let masked = ldirectord::mask_passwords(&file.text);
            out += &render_file(&file.path.display().to_string(), &masked, &file.diagnostics, colour);
        }
        out
    }

    /// Returns one log line for each error.
    pub fn errors(&self) -> Vec<String> {
        let mut errors = self.read_errors.clone();
        for file in &self.files {
            for diagnostic in file.diagnostics.iter().filter(|diagnostic| diagnostic.level == Level::Error) {
                let line = file.text[..diagnostic.range().start].matches('\n').count() + 1;
                errors.push(format!("{}:{line}: {}; {}", file.path.display(), diagnostic.title, diagnostic.advice()));
            }
        }
        errors
    }

    /// Returns the number of diagnostics at `level`. A missing file counts as an error.
    pub fn count_diagnostics(&self, level: Level) -> usize {
        let missing = if level == Level::Error { self.read_errors.len() } else { 0 };
        missing
            + self
                .files
                .iter()
                .flat_map(|file| &file.diagnostics)
                .filter(|diagnostic| diagnostic.level == level)
                .count()
    }
}

/// Returns true if this node's kernel has IPVS, either built in or as a module.
fn has_ipvs() -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let modules = Path::new("/lib/modules").join(release.trim());
    let lists = ["modules.dep", "modules.builtin"].map(|name| modules.join(name));
    Path::new("/proc/net/ip_vs").exists()
        || lists.iter().any(|list| std::fs::read_to_string(list).is_ok_and(|text| text.contains("/ip_vs.ko")))
}

/// Returns warnings about anything in the group or on this node that would keep the virtual servers from working.
pub fn group_warnings(group: &GroupSpec, balancer: &BalancerConfig, system: &dyn Environment) -> Vec<String> {
    let group_ips: BTreeSet<_> =
        group.resources.iter().filter_map(|resource| resource.address()).map(|address| address.ip).collect();
    let mut warnings = Vec::new();
    if !has_ipvs() {
        warnings.push(
            "this machine's kernel has no IPVS: the group cannot run here; install the kernel's package with ip_vs"
                .into(),
        );
    }

    let virtual_addresses: BTreeSet<_> =
        balancer.servers.iter().filter_map(|server| server.service.address()).collect();
    let ips: BTreeSet<_> = virtual_addresses.iter().map(std::net::SocketAddr::ip).collect();
    for ip in ips.iter().filter(|ip| !group_ips.contains(ip) && !system.is_local_address(**ip)) {
        warnings.push(format!(
            "{ip} is not a resource of the same group: add {ip} to that line, or clients will get no response"
        ));
    }
    warnings.extend(super::kernel::forwarding_warnings(&balancer.servers));

    let real_servers = || balancer.servers.iter().flat_map(|server| &server.servers);
    let uses_nat = real_servers().any(|real| real.method == hearth_director::balance::ForwardingMethod::Nat);
    if uses_nat && group_ips.len() < 2 {
        warnings.push(
            "NAT: the real servers send their responses through this machine, so their gateway address must move too: \
             add it to the same line"
                .into(),
        );
    }
    warnings
}

/// Returns the group and file name of every director in the configuration.
pub fn configured_directors<'a>(
    config: &'a Config,
    system: &LocalEnvironment,
) -> impl Iterator<Item = (&'a GroupSpec, String)> {
    let built_in = config.resources.resources().filter(|(_, resource)| !system.is_site_script(resource));
    built_in.filter_map(|(group, resource)| Some((group, director_file_name(resource)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// Harm: virtual servers are missing, and `hearth check` finds nothing wrong.
    #[test]
    fn files_beyond_the_limit_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let server = |port| format!("virtual=192.0.2.50:{port}\n real=192.0.2.11:{port} gate\n checktype=connect\n");
        let mut text = String::new();
        for number in 1..=32 {
            text += &format!("execute={number}.cf\n");
            fs::write(directory.path().join(format!("{number}.cf")), server(number)).unwrap();
        }
        fs::write(directory.path().join("main.cf"), text + &server(80)).unwrap();

        let config = read_director_config(directory.path(), "main.cf");
        assert!(config.render(false).contains("32.cf is ignored"), "{}", config.render(false));
        assert_eq!(config.balancer.expect("the other files stay in service").servers.len(), 32);
    }
}
