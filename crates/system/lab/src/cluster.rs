//! Runs real daemons on the hosts of a lab.

use crate::lab::{Lab, LabOptions, Net};
use crate::{HelperCommand, now, wait_until};
use anyhow::{Context, bail};
use hearth_api::{Reply, Request, Status};
use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

/// The programs under test.
#[derive(Clone, Debug)]
pub struct Programs {
    /// The path of `hearthd`.
    pub hearthd: PathBuf,
    /// The path of `hearth`.
    pub hearth: PathBuf,
    /// The helper program that runs inside each host.
    pub helper: HelperCommand,
}

/// The configuration files and resource scripts, which are the same on every host.
#[derive(Clone, Debug)]
pub struct ConfigFiles {
    /// The contents of ha.cf, without the lines for nodes and heartbeat paths.
    pub ha_cf: String,
    /// The host that is listed in a `witness` line instead of the `node` line.
    pub witness: Option<String>,
    /// The hosts that ha.cf lists. `None` means all hosts of the lab.
    pub configured_hosts: Option<Vec<String>>,
    /// The networks on which every host gets a `ucast` line.
    pub nets: Vec<Net>,
    /// The contents of haresources.
    pub haresources: String,
    /// The contents of resources.crm, if that file should exist.
    pub crm: Option<String>,
    /// The contents of authkeys.
    pub authkeys: String,
    /// The name and contents of each script in resource.d.
    pub scripts: Vec<(String, String)>,
}

impl Default for ConfigFiles {
    /// Returns a configuration with keepalive 50 ms, deadtime 500 ms, one key and no resources.
    fn default() -> Self {
        Self {
            ha_cf: "keepalive 50ms\ndeadtime 500ms\nwarntime 200ms\ninitdead 2s\n".into(),
            witness: None,
            configured_hosts: None,
            nets: Net::ALL.into(),
            haresources: String::new(),
            crm: None,
            authkeys: "auth 1\n1 sha256 a-key-that-only-this-lab-knows\n".into(),
            scripts: Vec::new(),
        }
    }
}

/// A lab whose hosts run `hearthd`.
pub struct Cluster {
    /// The hosts and their networks.
    pub lab: Lab,
    programs: Programs,
    environment: Vec<(&'static str, String)>,
}

impl Cluster {
    /// Creates the hosts and writes their configuration. Starts no daemon.
    ///
    /// # Errors
    /// Fails if the lab cannot be created or a program is missing.
    pub fn new(programs: &Programs, disk: &Path, hosts: &[&str], files: &ConfigFiles) -> anyhow::Result<Self> {
        for program in [&programs.hearthd, &programs.hearth, &programs.helper.program] {
            if !program.is_file() {
                bail!("{} is missing: build it first (./run does)", program.display());
            }
        }

        let options = LabOptions {
            helper: programs.helper.clone(),
            base_dir: disk.to_owned(),
            hosts: hosts.iter().map(|name| (*name).to_owned()).collect(),
        };
        let cluster = Self { lab: Lab::new(&options)?, programs: programs.clone(), environment: Vec::new() };
        for name in hosts {
            cluster.write_config(name, files)?;
        }
        Ok(cluster)
    }

    /// Sets an environment variable for all daemons that are started from now on.
    pub fn set_env(&mut self, name: &'static str, value: String) {
        self.environment.retain(|(existing, _)| *existing != name);
        self.environment.push((name, value));
    }

    /// Writes the configuration of one host, and adds the lab's nodes and heartbeat paths to its ha.cf.
    ///
    /// # Errors
    /// Fails if the host's directory cannot be written.
    ///
    /// # Panics
    /// Panics if the configuration could reset the machine that runs the lab.
    pub fn write_config(&self, name: &str, files: &ConfigFiles) -> anyhow::Result<()> {
        use std::os::unix::fs::PermissionsExt;
        let directory = self.lab.host_dir(name).join("ha.d");

        let mut ha_cf = format!("# written by the lab\n{}", files.ha_cf);
        let configured_hosts = files.configured_hosts.clone().unwrap_or_else(|| self.lab.host_names());
        for node in &configured_hosts {
            for net in files.nets.iter().copied() {
                writeln!(ha_cf, "ucast {} {}", net.interface(), self.lab.address(node, net)?)?;
            }
        }
        let (witness, nodes): (Vec<_>, Vec<_>) =
            configured_hosts.into_iter().partition(|node| files.witness.as_ref() == Some(node));
        writeln!(ha_cf, "node {}", nodes.join(" "))?;
        for node in witness {
            writeln!(ha_cf, "witness {node}")?;
        }

        assert_no_self_fence(&ha_cf);
        std::fs::write(directory.join("ha.cf"), ha_cf)?;
        std::fs::write(directory.join("haresources"), &files.haresources)?;
        if let Some(crm) = &files.crm {
            std::fs::write(directory.join("resources.crm"), crm)?;
        }

        let keys = directory.join("authkeys");
        std::fs::write(&keys, &files.authkeys)?;
        std::fs::set_permissions(&keys, PermissionsExt::from_mode(0o600))?;

        for (script, text) in &files.scripts {
            let path = directory.join("resource.d").join(script);
            std::fs::write(&path, text)?;
            std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755))?;
        }
        Ok(())
    }

    /// Starts the daemon of a host under its supervisor.
    ///
    /// # Errors
    /// Fails if the daemon cannot be started.
    pub fn start(&self, name: &str) -> anyhow::Result<()> {
        self.start_with_options(name, &[])
    }

    /// Starts the daemon with additional command-line options.
    ///
    /// # Errors
    /// Fails if the daemon cannot be started.
    pub fn start_with_options(&self, name: &str, options: &[&str]) -> anyhow::Result<()> {
        let hearthd = self.programs.hearthd.to_str().context("the daemon's path is not text")?;
        let args = [hearthd, "-d", "/mnt/ha.d", "--state", "/mnt/state", "--supervise"];
        let args = [&args, options].concat();
        self.lab.host(name)?.spawn_detached(&args, &self.environment, &self.lab.host_dir(name).join("log/hearthd.log"))
    }

    /// Starts the lab's UDP echo service on a host, outside the cluster's control. This lets a client probe a virtual
    /// IP whose group contains no service.
    ///
    /// # Errors
    /// Fails if the service does not start.
    pub fn start_echo_service(&self, name: &str, udp_port: u16) -> anyhow::Result<()> {
        let port = udp_port.to_string();
        let HelperCommand { program, args } = &self.programs.helper;
        let mut command = self.lab.host(name)?.command(program);
        command.args(args).args(["serve", "--udp", &port, "--daemon", "--pidfile", "/run/lab-service.pid"]);

        let output = command.output()?;
        if !output.status.success() {
            bail!("service on {name}: {}", String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(())
    }

    /// Returns a heartbeat-class script that starts and stops the lab's service.
    pub fn service_script(helper: &HelperCommand, udp_port: u16, http_port: u16) -> String {
        let args: Vec<_> =
            std::iter::once(helper.program.as_os_str()).chain(helper.args.iter().map(AsRef::as_ref)).collect();
        let args: Vec<_> = args.iter().map(|arg| format!("'{}'", arg.to_string_lossy())).collect();
        format!(
            "#!/bin/sh\n# A small service: UDP echo and a page over HTTP.\npidfile=/run/web.pid\n\
             runs() {{ [ -s $pidfile ] && kill -0 \"$(cat $pidfile)\" 2>/dev/null; }}\n\
             case $1 in\n\
             start) runs || {} serve --udp {udp_port} --http {http_port} --daemon --pidfile $pidfile ;;\n\
             stop) if runs; then pid=$(cat $pidfile); kill \"$pid\"; while kill -0 \"$pid\" 2>/dev/null; do sleep 0.01; done; fi\n\
             \x20   rm -f $pidfile ;;\n\
             status) if runs; then echo running; else echo stopped; exit 3; fi ;;\n\
             *) echo \"usage: $0 start|stop|status\" >&2; exit 2 ;;\n\
             esac\n",
            args.join(" ")
        )
    }

    /// Sends a request to the control socket of a host's daemon, and returns the reply.
    ///
    /// # Errors
    /// Fails if the daemon does not respond within `timeout`, or if the response is not a valid reply.
    pub fn request(&self, name: &str, request: &Request, timeout: Duration) -> anyhow::Result<Reply> {
        let socket = format!("/proc/{}/root/run/hearth/control", self.lab.host(name)?.pid());
        let mut stream =
            UnixStream::connect(&socket).with_context(|| format!("the daemon of {name} does not answer"))?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;

        writeln!(stream, "{}", serde_json::to_string(request)?)?;
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line)?;
        serde_json::from_str(&line).with_context(|| format!("{name} answered {line:?}"))
    }

    /// Returns the status that a host's daemon reports.
    ///
    /// # Errors
    /// Fails if the daemon does not respond within two seconds.
    pub fn status(&self, name: &str) -> anyhow::Result<Status> {
        match self.request(name, &Request::Status, Duration::from_secs(2))? {
            Reply::Status { status } => Ok(*status),
            other => bail!("{name} answered {other:?}"),
        }
    }

    /// Waits until the status of a host satisfies `condition`, and returns that status.
    ///
    /// # Errors
    /// Fails if `timeout` expires first. The error contains the last status.
    pub fn wait_for_status(
        &self,
        name: &str,
        timeout: Duration,
        description: &str,
        mut condition: impl FnMut(&Status) -> bool,
    ) -> anyhow::Result<Status> {
        let mut last_seen = None;
        let found = wait_until(timeout, Duration::from_millis(10), || match self.status(name) {
            Ok(status) if condition(&status) => Some(status),
            other => {
                last_seen = Some(other);
                None
            }
        });

        found.with_context(|| {
            let last_seen = match last_seen {
                Some(Ok(status)) => serde_json::to_string_pretty(&status).unwrap_or_default(),
                Some(Err(error)) => format!("{error:#}"),
                None => String::new(),
            };
            format!("{name}: not within {timeout:?}: {description}\nlast seen: {last_seen}")
        })
    }

    /// Runs `hearth` on a host, and returns its output whatever the exit code.
    ///
    /// # Errors
    /// Fails if the program cannot be run.
    pub fn run_hearth(&self, name: &str, args: &[&str]) -> anyhow::Result<Output> {
        Ok(self.lab.host(name)?.command(&self.programs.hearth).args(args).output()?)
    }

    /// Runs a `hearth` command that must succeed. Returns the time just before the command, and its stdout.
    ///
    /// # Errors
    /// Fails with the command's stderr if the exit code is not 0.
    pub fn run_command(&self, name: &str, args: &[&str]) -> anyhow::Result<(u64, String)> {
        let at = now();
        let output = self.run_hearth(name, args)?;
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stderr);
            bail!("hearth {} on {name}: {}: {}", args.join(" "), output.status, text.trim());
        }
        Ok((at, String::from_utf8_lossy(&output.stdout).into_owned()))
    }

    /// Returns the last `line_count` lines of a host's daemon log.
    pub fn log_tail(&self, name: &str, line_count: usize) -> String {
        let text = std::fs::read(self.lab.host_dir(name).join("log/hearthd.log")).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let all_lines: Vec<_> = text.lines().collect();
        all_lines[all_lines.len().saturating_sub(line_count)..].join("\n")
    }
}

/// Panics if ha.cf enables `self_fence`. All hosts share the kernel of the developer's machine, so resetting a host
/// would reset that machine.
fn assert_no_self_fence(ha_cf: &str) {
    assert!(!ha_cf.contains("self_fence"), "`self_fence` in a lab would reset the machine that the lab is on");
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "would reset the machine")]
    fn self_fence_is_rejected_because_it_would_reset_the_test_machine() {
        super::assert_no_self_fence("node a b\nself_fence reboot\n");
    }
}
