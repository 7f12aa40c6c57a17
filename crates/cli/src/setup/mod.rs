//! `hearth setup`: a cluster out of bare machines, over the user's own ssh.

mod broadcast;
mod files;
pub(crate) mod join;
mod steps;
mod survey;
mod trial;

use crate::page::{clean, write_out};
use crate::remote::{Host, quoted};
use crate::trouble::{Exit, Trouble};
use clap::Args;
use files::{Files, files};
use std::io::{BufRead, Read};
use std::path::Path;
use steps::FOLDER;
use survey::{Machine, survey};

#[derive(Debug, Args)]
pub(crate) struct SetupOptions {
    /// The ssh host names of the nodes; the first one is the preferred node
    #[arg(required = true, num_args = 2..=32, value_name = "HOST")]
    pub(crate) hosts: Vec<String>,
    /// Virtual IP: a free address in a network that all nodes share
    #[arg(long, value_name = "ADDRESS[/PREFIX]")]
    pub(crate) address: String,
    /// Service to run with the virtual IP: a systemd unit or a resource.d script; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) service: Vec<String>,
    /// Replace an existing configuration; the old files are kept in /etc/ha.d/old-TIME
    #[arg(long)]
    pub(crate) replace: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

/// Looks, says what it will do, asks, does it, and shows the status.
pub(crate) fn run(options: &SetupOptions) -> Result<Exit, Trouble> {
    if let Some(wrong) =
        options.service.iter().find(|name| name.contains(|c: char| c == '\'' || c.is_whitespace() || c.is_control()))
    {
        let text = format!("`{}` is not a valid service name", clean(wrong));
        return Err(Trouble::new(Exit::Usage, text).help("use one word, as in haresources: apache2, systemd:nginx"));
    }
    let hosts = options.hosts.iter().map(|name| Host::new(name)).collect::<Result<Vec<_>, _>>()?;
    let look = |host: &Host| survey(host, &options.hosts, options.replace);
    let machines = hosts.iter().map(look).collect::<Result<Vec<_>, _>>()?;
    for (at, machine) in machines.iter().enumerate() {
        if let Some(other) = machines[..at].iter().find(|other| other.name == machine.name) {
            let text =
                format!("{} and {} have the same host name, {}", other.host.name(), machine.host.name(), machine.name);
            return Err(
                Trouble::new(Exit::Error, text).help("give one of them another name: hostnamectl set-hostname NAME")
            );
        }
    }
    let has_broadcast = |interface: &_| broadcast::is_delivered(&machines, interface);
    let mut files = files(&machines, &options.address, &options.service, &has_broadcast)?;
    let address = options.address.split('/').next().unwrap_or_default();
    trial::try_out(&machines, &mut files, address)?;
    confirm(&machines, &files, options)?;
    let script = format!("{}hearth check >&2\n", texts(&files, &key()?));
    steps::write(&machines, &script, &|machine, script| machine.host.run(script))?;
    write_out(&format!("files written and checked on {}\n", names(&machines)))?;
    start(&machines, &options.service)?;
    write_out(&format!("hearthd started on {}\n", names(&machines)))?;
    write_out("Waiting up to a minute for all resources to start ...\n")?;
    let status = machines[0].host.run(&settled())?;
    write_out(&format!("\n{}", crate::page::clean_lines(&status)))?;
    write_out("\n")?;
    Ok(if status.contains(UNSETTLED) { Exit::False } else { Exit::Done })
}

/// What the machine adds to its status if time has run out.
const UNSETTLED: &str = "The cluster is not healthy after a minute. The first line of the status shows why.";

/// Until all nodes are online and everything runs, for at most a minute; then the status as it is.
fn settled() -> String {
    format!(
        "n=0; until hearth status --exit-code >/dev/null 2>&1 || [ $n = 60 ]; do n=$((n + 1)); sleep 1; done\n\
         hearth status || exit\n[ $n != 60 ] || printf '\\n{UNSETTLED}\\n'\n"
    )
}

/// All begin before any is waited for: one that is alone for long goes on alone.
fn start(machines: &[Machine], services: &[String]) -> Result<(), Trouble> {
    let begun: Vec<_> = machines.iter().map(|machine| machine.host.run(&steps::starting(machine, services))).collect();
    let started = machines.iter().zip(begun).map(|(machine, begun)| {
        let ended = begun.and_then(|_| machine.host.run(steps::started(machine)));
        ended.err().map(|trouble| (machine, trouble))
    });
    let mut failed = started.flatten().collect::<Vec<_>>().into_iter();
    let Some((machine, mut trouble)) = failed.next() else { return Ok(()) };
    trouble.text = format!("hearthd is not running on {}: {}", machine.name, trouble.text);
    for machine in std::iter::once(machine).chain(failed.map(|(machine, _)| machine)) {
        let command = if machine.has_systemd { "systemctl enable --now hearthd" } else { "hearthd --supervise" };
        let host = quoted(machine.host.name().as_ref());
        let text = format!("its files are written; after the fix, run: ssh {} {command}", host.display());
        trouble.help.push(text);
    }
    Err(trouble)
}

fn names(machines: &[Machine]) -> String {
    machines.iter().map(|machine| machine.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn confirm(machines: &[Machine], files: &Files, options: &SetupOptions) -> Result<(), Trouble> {
    let names = names(machines);
    let indented = |text: &str| text.lines().map(|line| format!("    {line}\n")).collect::<String>();
    let mut text = format!("{FOLDER}/ha.cf on {names}:\n\n{}\n", indented(&files.ha_cf));
    text.push_str(&format!(
        "{FOLDER}/haresources:\n\n{}\n{FOLDER}/authkeys: a new key\n\n",
        indented(&files.haresources)
    ));
    for note in &files.notes {
        text.push_str(&format!("Note: {note}\n"));
    }
    for service in &options.service {
        text.push_str(&format!(
            "Hearth will start {service} on one node. If it is enabled at boot, it will be disabled.\n"
        ));
    }
    text.push_str("Then hearthd will be started on all nodes, and enabled at boot.\n");
    write_out(&text)?;
    if options.yes {
        return Ok(());
    }
    write_out("Type yes to continue: ")?;
    let mut answer = String::new();
    if std::io::stdin().lock().read_line(&mut answer).is_err() || answer.trim() != "yes" {
        let trouble = Trouble::new(Exit::False, "not confirmed: nothing was changed");
        return Err(trouble.help("in a script, add --yes"));
    }
    Ok(())
}

/// 256 random bits as text.
fn key() -> Result<String, Trouble> {
    let mut bytes = [0; 32];
    let read = std::fs::File::open(Path::new("/dev/urandom")).and_then(|mut file| file.read_exact(&mut bytes));
    read.map_err(|error| Trouble::new(Exit::Error, format!("cannot generate a key: /dev/urandom: {error}")))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Writes the files into the folder where the shell is. Nothing in these texts can end them: names have no blanks, and the
/// key is hexadecimal.
fn texts(files: &Files, key: &str) -> String {
    let mut script = String::new();
    for (name, text) in [("ha.cf", &files.ha_cf), ("haresources", &files.haresources)] {
        script.push_str(&format!("cat >{name} <<'END-OF-FILE'\n{text}END-OF-FILE\n"));
    }
    script + &format!("umask 077\ncat >authkeys <<'END-OF-FILE'\nauth 1\n1 sha256 {key}\nEND-OF-FILE\n")
}
