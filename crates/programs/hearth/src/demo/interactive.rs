//! `hearth demo --stay`: keeps the cluster running, and provides scripts to inspect it and to inject faults.

use super::runner::{ALDER, BIRCH, DemoCluster, SERVICE_IP, UDP_PORT};
use crate::output::{quote_argument, write_stdout};
use hearth_display::{OutputStyle, Page, Tone};
use hearth_lab::{Client, Namespaces, Net, millis, now};
use std::net::SocketAddrV4;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

/// The shortest interruption that is reported, because a user would notice it.
const NOTICEABLE_GAP_NS: u64 = 50_000_000;
/// The interval between client requests. It is longer than during the demo scenarios, because the interactive client
/// may run all day.
const REQUEST_INTERVAL_NS: u64 = 10_000_000;

/// Prints commands to try, and then reports the client's interruptions until the process is ended.
pub(super) fn keep_running(demo: &DemoCluster, style: &OutputStyle) -> anyhow::Result<()> {
    let directory = demo.lab().root_dir();
    for name in [ALDER, BIRCH] {
        write_wrapper(demo, &directory.join(name).with_extension("sh"), demo.lab().host(name)?)?;
    }
    write_wrapper(demo, &directory.join("client.sh"), demo.lab().client())?;
    write_wrapper(demo, &directory.join("switch.sh"), demo.lab().switch())?;

    let directory_name = quote_argument(directory);
    let mut page = Page::new(style);
    page.push("").end_line();
    page.push_line(
        Tone::Heading,
        "The cluster keeps running until you press Ctrl-C here, which removes it. Try these in another terminal:",
    );
    page.push("").end_line();
    page.push(&format!("    cd {directory_name}")).end_line();

    // The last scenario leaves the service on birch, so suggest faults there. A fault on the other node would have no
    // visible effect.
    let owner = BIRCH;
    let port = demo.lab().switch_port(owner, Net::Service)?;
    for (command, description) in [
        (format!("./{ALDER}.sh hearth status"), "show what is running where"),
        (format!("./{ALDER}.sh hearth timeline -n 20"), "show recent events and their causes"),
        (format!("./{ALDER}.sh hearth why web"), "explain the placement of the service"),
        (format!("./{owner}.sh hearth move web"), "move the service to the other node"),
        (format!("./client.sh curl http://{SERVICE_IP}/"), "use the service"),
        (format!("./switch.sh ip link set {port} down"), "pull the service cable of birch (`up` puts it back)"),
        (format!("./{owner}.sh pkill -9 hearthd"), "kill hearthd and its supervisor"),
        (format!("./{owner}.sh setsid -f hearthd -d /mnt/ha.d --state /mnt/state --supervise"), "start hearthd again"),
        (format!("./{owner}.sh sh"), "open a shell on birch"),
    ] {
        page.push(&format!("    {command:42} # {description}")).end_line();
    }
    page.push("").end_line();
    write_stdout(page.text()).map_err(|error| anyhow::anyhow!(error.text))?;

    let client = Client::start(demo.lab().client(), SocketAddrV4::new(SERVICE_IP, UDP_PORT), REQUEST_INTERVAL_NS)?;
    report_interruptions(&client)
}

/// Prints a line whenever the client has had to wait, or another node starts to respond.
fn report_interruptions(client: &Client) -> anyhow::Result<()> {
    let (mut last_response, mut owner) = (now(), String::new());
    loop {
        std::thread::sleep(Duration::from_millis(200));
        for response in client.responses_since(last_response + 1) {
            let gap = response.received_at.saturating_sub(last_response);
            if owner.is_empty() {
                println!("client: answered by {}", response.host);
            } else if response.host != owner {
                println!("client: answered by {} after {:.0} ms", response.host, millis(gap));
            } else if gap > NOTICEABLE_GAP_NS {
                println!("client: waited {:.0} ms, answered by {owner} again", millis(gap));
            }
            (last_response, owner) = (response.received_at, response.host);
        }
    }
}

/// Writes a script that runs its arguments as a command on a host of the lab.
fn write_wrapper(demo: &DemoCluster, path: &Path, host: &Namespaces) -> anyhow::Result<()> {
    // An unprivileged user has first created a user namespace, which the script must enter too.
    let uid_map = std::fs::read_to_string("/proc/self/uid_map")?;
    let user_options =
        if uid_map.split_whitespace().eq(["0", "0", "4294967295"]) { "" } else { " -U --preserve-credentials" };

    let programs = demo.programs.hearth.parent().unwrap_or(Path::new("/")).display();
    let text = format!(
        "#!/bin/sh\n# Runs a command on {}.\nPATH=\"{programs}:$PATH:/usr/sbin\" exec nsenter -t {}{user_options} -n -m -u -i -p -- \"$@\"\n",
        host.name(),
        host.pid()
    );

    std::fs::write(path, text)?;
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o755))?;
    Ok(())
}
