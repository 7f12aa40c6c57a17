//! Files of virtual servers: where they lie, what they say, and how complaints about them look.

use crate::files::{System, read_text, render_one};
use hearth_config::{Complaint, Config, Environment, FileKind, Level};
use hearth_director::balance::{Question, VirtualServer};
use hearth_director::{Balancer, Fault, ldirectord, short};
use hearth_lvs::check::pattern_fault;
use hearth_types::{GroupSpec, ResourceSpec};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The resource that names such a file.
const AGENT: &str = "ldirectord";
/// The resource that names a file in the short form, without its ending.
const SHORT: &str = "balance";
const ENDING: &str = ".balance";
/// The file where it names none.
const USUAL: &str = "ldirectord.cf";
/// Most files that one may name by `execute`.
const FILES_MAX: usize = 32;

/// One file, read.
pub struct File {
    /// Where it lies.
    pub path: PathBuf,
    /// Its text.
    text: String,
    /// Everything that is wrong with it.
    faults: Vec<Fault>,
}

/// What a resource's file and those that it names say.
#[derive(Default)]
pub struct Read {
    /// All of them, the first one first.
    pub files: Vec<File>,
    /// Files that are not there, or no text: a sentence each.
    pub missing: Vec<String>,
    /// What they say; none if anything is an error.
    pub balancer: Option<Balancer>,
}

/// The name of a resource's file; none: it is no director.
pub fn file_of(resource: &ResourceSpec) -> Option<String> {
    let name = resource.args.first();
    match resource.agent.as_str() {
        AGENT => Some(name.map_or(USUAL, String::as_str).to_owned()),
        SHORT => Some(format!("{}{ENDING}", name.map_or("", String::as_str))),
        _ => None,
    }
}

/// Whether a resource is virtual servers. Somebody may have a script of his own that is called as the short form is.
fn is_director(directory: &Path, resource: &ResourceSpec) -> bool {
    resource.agent == AGENT || file_of(resource).is_some_and(|name| place(directory, &name).is_file())
}

/// Whether Hearth itself does the work of a resource that an old cluster had a script for.
pub fn is_kept(directory: &Path, resource: &ResourceSpec) -> bool {
    (resource.agent == super::client::SYNC || is_director(directory, resource))
        && !System::new(directory).is_site_script(resource)
}

/// Where a file is looked for.
fn place(directory: &Path, name: &str) -> PathBuf {
    let places = [directory.join(name), directory.join("conf").join(name)];
    places.iter().find(|path| path.is_file()).unwrap_or(&places[0]).clone()
}

/// Reads a file and those that it names. Names in it may be asked for over a network.
pub fn read(directory: &Path, name: &str) -> Read {
    let machine = System::new(directory);
    let (mut read, mut names, mut whole) = (Read::default(), vec![name.to_owned()], Balancer::default());
    let (mut at, mut is_good) = (0, true);
    while let Some(name) = names.get(at).cloned() {
        at += 1;
        let path = place(directory, &name);
        let text = match read_text(&path) {
            Ok(Some(text)) => text,
            Ok(None) => {
                read.missing.push(format!("{} does not exist", path.display()));
                continue;
            }
            Err(error) => {
                read.missing.push(format!("{}: {error}", path.display()));
                continue;
            }
        };
        crate::secrets::collect(|secrets| secrets.add_parameter_file(&text));
        let is_short = name.ends_with(ENDING);
        let parsed = if is_short { short::parse(&text, &machine) } else { ldirectord::parse(&text, &machine) };
        let mut faults = parsed.faults;
        let found = parsed.balancer.unwrap_or_default();
        faults.extend(found.servers.iter().filter_map(|server| pattern(&text, server)));
        is_good &= faults.iter().all(|fault| fault.level < Level::Error);
        names.extend(found.more.iter().filter(|more| !names.contains(more)).cloned().collect::<Vec<_>>());
        names.truncate(FILES_MAX);
        whole.is_watched |= found.is_watched;
        whole.maintenance = whole.maintenance.or(found.maintenance);
        whole.servers.extend(found.servers);
        read.files.push(File { path, text, faults });
    }
    read.balancer = (is_good && read.missing.is_empty()).then_some(whole);
    read
}

/// A pattern that is no regular expression would put every server out.
fn pattern(text: &str, server: &VirtualServer) -> Option<Fault> {
    let patterns = server.servers.iter().filter_map(|real| match &real.check.question {
        Question::Http(http) => http.pattern.as_ref(),
        Question::Text { pattern, .. } | Question::Dns { expect: pattern, .. } => pattern.as_ref(),
        _ => None,
    });
    let (pattern, why) = patterns.filter_map(|pattern| Some((pattern, pattern_fault(pattern)?))).next()?;
    let span = text.find(pattern.as_str()).map_or(0..0, |at| at..at + pattern.len());
    Some(Fault {
        level: Level::Error,
        code: "bad-pattern",
        span,
        title: format!("invalid regular expression: {why}"),
        label: "every real server would be down".into(),
        help: "look-around and back-references are not supported; write \\ before a special character to match it \
            literally"
            .into(),
        fix: None,
    })
}

impl Read {
    /// All complaints as text for people, with colours where `colour`.
    pub fn render(&self, colour: bool) -> String {
        let mut out = String::new();
        for file in &self.files {
            let masked = ldirectord::masked(&file.text);
            let complaints: Vec<Complaint> = file.faults.iter().map(complaint).collect();
            out += &render_one(&file.path.display().to_string(), &masked, &complaints, colour);
        }
        out
    }

    /// One line for each error, for a log.
    pub fn errors(&self) -> Vec<String> {
        let mut errors = self.missing.clone();
        for file in &self.files {
            for fault in file.faults.iter().filter(|fault| fault.level == Level::Error) {
                let line = file.text[..fault.span.start].matches('\n').count() + 1;
                errors.push(format!("{}:{line}: {}; {}", file.path.display(), fault.title, fault.help));
            }
        }
        errors
    }

    /// How many complaints of a level there are.
    pub fn count(&self, level: Level) -> usize {
        let missing = if level == Level::Error { self.missing.len() } else { 0 };
        missing + self.files.iter().flat_map(|file| &file.faults).filter(|fault| fault.level == level).count()
    }
}

fn complaint(fault: &Fault) -> Complaint {
    Complaint {
        level: fault.level,
        code: fault.code,
        // Its text and path are given beside it.
        file: FileKind::Haresources,
        span: Some(fault.span.clone()),
        title: fault.title.clone(),
        label: fault.label.clone(),
        help: Some(fault.help.clone()).filter(|help| !help.is_empty()),
        fix: fault.fix.clone(),
    }
}

/// Whether this machine's kernel has IPVS, or a module of it.
fn has_ipvs() -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let folder = Path::new("/lib/modules").join(release.trim());
    let lists = ["modules.dep", "modules.builtin"].map(|name| folder.join(name));
    Path::new("/proc/net/ip_vs").exists()
        || lists.iter().any(|list| std::fs::read_to_string(list).is_ok_and(|text| text.contains("/ip_vs.ko")))
}

/// What the line of a group, or this machine, says against its virtual servers: sentences for people.
pub fn of_group(group: &GroupSpec, balancer: &Balancer, machine: &dyn Environment) -> Vec<String> {
    let own: BTreeSet<_> = group.resources.iter().filter_map(|it| it.address()).map(|address| address.ip).collect();
    let mut told = Vec::new();
    if !has_ipvs() {
        told.push(
            "this machine's kernel has no IPVS: the group cannot run here; install the kernel's package with ip_vs"
                .into(),
        );
    }
    let virtuals: BTreeSet<_> = balancer.servers.iter().filter_map(|server| server.service.address()).collect();
    let ips: BTreeSet<_> = virtuals.iter().map(std::net::SocketAddr::ip).collect();
    for ip in ips.iter().filter(|ip| !own.contains(ip) && !machine.is_local_address(**ip)) {
        told.push(format!(
            "{ip} is not a resource of the same group: add {ip} to that line, or clients will get no response"
        ));
    }
    told.extend(super::kernel::forwarding_warnings(&balancer.servers));
    let reals = || balancer.servers.iter().flat_map(|server| &server.servers);
    let nat = reals().any(|real| real.method == hearth_director::balance::Method::Nat);
    if nat && own.len() < 2 {
        told.push(
            "NAT: the real servers send their responses through this machine, so their gateway address must move too: \
             add it to the same line"
                .into(),
        );
    }
    told
}

/// Every director of the files with its group.
pub fn directors<'a>(config: &'a Config, machine: &System) -> impl Iterator<Item = (&'a GroupSpec, String)> {
    let built_in = config.resources.resources().filter(|(_, resource)| !machine.is_site_script(resource));
    built_in.filter_map(|(group, resource)| Some((group, file_of(resource)?)))
}
