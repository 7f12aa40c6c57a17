//! A real pair, web1 and web2, with the groups shop and mail, whose services the tests can break.

use hearth_api::Status;
use hearth_lab::{Cluster, ConfigFiles, HelperCommand, Programs};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub const TIMEOUT: Duration = Duration::from_secs(30);
pub const NODES: [&str; 2] = ["web1", "web2"];
/// The id of the group shop.
pub const SHOP_GROUP_ID: &str = "10.77.0.50/24/eth0";

/// Lines of ha.cf for a fence device that always succeeds, unless `/run/pdu.broken` exists.
pub const FENCING_CONFIG: &str = "timeout fence 2s\n\
                           stonith_host web1 /mnt/ha.d/resource.d/fence_pdu pcmk_host_list=web2\n\
                           stonith_host web2 /mnt/ha.d/resource.d/fence_pdu pcmk_host_list=web1\n";
const PDU_AGENT_SCRIPT: &str =
    "#!/bin/sh\ngrep -Eq '^action=(off|reboot)' || exit 0\nsleep 0.4\n[ ! -e /run/pdu.broken ]\n";

/// A service that is running while `/run/NAME` exists. It logs each start, and fails to start if `/run/NAME.broken` exists.
const SERVICE_SCRIPT: &str = r#"#!/bin/sh
file=/run/${0##*/}
case $1 in
start) [ ! -e "$file.broken" ] || { echo 'bind() to 0.0.0.0:80 failed (98: Address already in use)' >&2; exit 1; }
       sleep 0.1; echo started >>"$file.log"; touch "$file" ;;
stop) rm -f "$file" ;;
status) [ -e "$file" ] && echo running || { echo stopped; exit 3; } ;;
esac
"#;

pub struct WebPair {
    pub cluster: Cluster,
}

impl WebPair {
    /// Starts both nodes with these additional lines in ha.cf, and waits until each is running its own group.
    pub fn start(ha_cf: &str) -> WebPair {
        let hearth = PathBuf::from(env!("CARGO_BIN_EXE_hearth"));
        let helper = HelperCommand { program: hearth.with_file_name("hearth-labhost"), args: Vec::new() };
        let programs = Programs { hearthd: env!("CARGO_BIN_EXE_hearthd").into(), hearth, helper };

        let services = ["postgresql", "nginx", "postfix"].map(|name| (name.into(), SERVICE_SCRIPT.into()));
        let files = ConfigFiles {
            // Browsers keep the processors busy, hence the long deadtime.
            ha_cf: format!(
                "keepalive 100ms\nwarntime 1500ms\ndeadtime 3s\ninitdead 20s\nmonitor 200ms\nauto_failback off\n{ha_cf}"
            ),
            haresources: format!(
                "web1 name::shop {SHOP_GROUP_ID} postgresql nginx\nweb2 name::mail 10.77.0.51/24/eth0 postfix\n"
            ),
            scripts: services.into_iter().chain([("fence_pdu".into(), PDU_AGENT_SCRIPT.into())]).collect(),
            ..ConfigFiles::default()
        };

        let cluster = Cluster::new(&programs, Path::new(env!("CARGO_TARGET_TMPDIR")), &NODES, &files).unwrap();
        NODES.into_iter().for_each(|name| cluster.start(name).unwrap());
        let pair = WebPair { cluster };

        pair.wait_for_status("web1", "both have joined", |status| status.health == "ok");
        // The node that started first may have started both groups.
        pair.cluster.run_command("web1", &["move", "--back"]).unwrap();
        for node in NODES {
            pair.wait_for_status(node, "each runs its own group", |status| {
                status.availability.len() == 2 && group_owners(status) == NODES.map(Some)
            });
        }
        pair
    }

    pub fn wait_for_status(&self, node: &str, description: &str, condition: impl FnMut(&Status) -> bool) -> Status {
        self.cluster.wait_for_status(node, TIMEOUT, description, condition).unwrap()
    }

    /// Runs a program on a node and returns its output.
    pub fn run(&self, node: &str, args: &[&str]) -> String {
        self.cluster.lab.host(node).unwrap().run(args).unwrap()
    }

    /// Cuts the power of a node, which gets no chance to notify its peer.
    pub fn cut_power(&mut self, node: &str) {
        self.cluster.lab.freeze(node).unwrap();
        self.cluster.lab.power_off(node).unwrap();
    }

    /// Starts `hearth web` on a node, and waits until it responds.
    pub fn start_web_server(&self, node: &str) {
        self.start_web_server_with(node, &[]);
    }

    /// Starts `hearth web` with these options.
    pub fn start_web_server_with(&self, node: &str, options: &[&str]) {
        let command = [&[env!("CARGO_BIN_EXE_hearth"), "web"], options].concat();
        let log = self.cluster.lab.host_dir(node).join("log/web.log");
        self.cluster.lab.host(node).unwrap().spawn_detached(&command, &[], &log).unwrap();
        self.wait_for_metrics(node, "hearth_up 1");
    }

    /// Returns the metrics of a node as soon as they contain `line`.
    pub fn wait_for_metrics(&self, node: &str, line: &str) -> String {
        let started_at = Instant::now();
        loop {
            let response = self.cluster.lab.host(node).unwrap().in_network(|| {
                let (mut stream, mut response) = (TcpStream::connect("127.0.0.1:6694")?, String::new());
                stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
                stream.read_to_string(&mut response)?;
                Ok(response)
            });
            let response = response.unwrap_or_else(|error| error.to_string());
            match response.split_once("\r\n\r\n") {
                Some((_, body)) if body.lines().any(|candidate| candidate == line) => return body.to_owned(),
                _ => assert!(started_at.elapsed() < TIMEOUT, "{node} does not report `{line}`:\n{response}"),
            }
        }
    }
}

/// Returns the node on which each group is running.
pub fn group_owners(status: &Status) -> Vec<Option<&str>> {
    status.groups.iter().map(|group| group.node.as_deref().filter(|_| group.state == "started")).collect()
}
