//! The lab's topology: the hosts, the switch between them, and a client and a ping target on the service network.

use crate::namespaces::{HelperCommand, NamespaceOptions, Namespaces};
use anyhow::{Context, bail};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// One of the two networks to which every host is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Net {
    /// 10.77.0.0/24, `eth0`: clients, the ping target, and heartbeats.
    Service,
    /// 10.78.0.0/24, `eth1`: heartbeats only.
    Heartbeat,
}

impl Net {
    /// Both networks.
    pub const ALL: [Self; 2] = [Self::Service, Self::Heartbeat];

    /// Returns the name of a host's interface on this network.
    pub fn interface(self) -> &'static str {
        match self {
            Self::Service => "eth0",
            Self::Heartbeat => "eth1",
        }
    }

    fn index(self) -> u8 {
        self as u8
    }
}

/// The parameters of a new lab.
#[derive(Clone, Debug)]
pub struct LabOptions {
    /// The helper program that runs inside each host.
    pub helper: HelperCommand,
    /// The directory under which the hosts' directories are created. They are removed when the lab is dropped.
    pub base_dir: PathBuf,
    /// The names of the hosts, at most 40.
    pub hosts: Vec<String>,
}

/// A set of hosts, a switch, a client and a ping target. Dropping the lab kills all its processes and removes its
/// files.
pub struct Lab {
    helper: HelperCommand,
    hosts: Vec<Host>,
    client: Namespaces,
    ping_target: Namespaces,
    has_direct_cable: bool,
    /// The match expressions of the nftables rules by which the switch drops packets.
    pub(crate) drop_rules: Mutex<BTreeSet<String>>,
    // Dropped after the hosts, because the switch's init process removes the lab's directory, which the hosts use until
    // they are gone.
    switch: Namespaces,
    root_dir: tempfile::TempDir,
}

struct Host {
    name: String,
    namespaces: Option<Namespaces>,
}

impl Lab {
    /// Creates the lab and powers all hosts on.
    ///
    /// # Errors
    /// Fails if namespaces, interfaces or directories cannot be created. Nothing is left behind in that case.
    pub fn new(options: &LabOptions) -> anyhow::Result<Self> {
        // The hosts' addresses start at .10, and must stay below the virtual IPs, which start at .50.
        if options.hosts.len() > 40 {
            bail!("a lab has at most 40 machines");
        }

        std::fs::create_dir_all(&options.base_dir)?;
        let root_dir = tempfile::Builder::new().prefix("hearth-lab-").tempdir_in(&options.base_dir)?;

        let options_with_cleanup = |name: &str| NamespaceOptions {
            name: name.to_owned(),
            host_dir: None,
            cleanup_dir: Some(root_dir.path().to_owned()),
        };
        let switch = Namespaces::create(&options.helper, &options_with_cleanup("switch"))?;
        switch.run_ip_batch(SWITCH_SETUP, false)?;

        let plain_options = |name: &str| NamespaceOptions { name: name.to_owned(), ..NamespaceOptions::default() };
        let client = Namespaces::create(&options.helper, &plain_options("client"))?;
        let ping_target = Namespaces::create(&options.helper, &plain_options("target"))?;
        for (port, namespaces, address) in
            [("client", &client, CLIENT_IPV4), ("target", &ping_target, PING_TARGET_IPV4)]
        {
            let commands = format!(
                "link add {port} type veth peer name eth0 netns {}\nlink set {port} master br0 up\n",
                namespaces.pid()
            );
            switch.run_ip_batch(&commands, false)?;
            namespaces
                .run_ip_batch(&format!("link set lo up\naddr add {address}/24 dev eth0\nlink set eth0 up\n"), false)?;
        }

        let hosts = options.hosts.iter().map(|name| Host { name: name.clone(), namespaces: None }).collect();
        let helper = options.helper.clone();
        let drop_rules = Mutex::default();
        let mut lab =
            Self { helper, hosts, client, ping_target, has_direct_cable: false, drop_rules, switch, root_dir };
        lab.install_drop_rules()?;
        for name in &options.hosts {
            lab.power_on(name)?;
        }
        Ok(lab)
    }

    /// Makes the heartbeat network of a pair behave like a direct cable. Both ends then lose their carrier when either
    /// host is off, or when the cable is pulled.
    ///
    /// # Errors
    /// Fails unless the lab has two hosts, and both are on.
    pub fn use_direct_cable(&mut self) -> anyhow::Result<()> {
        if self.hosts.len() != 2 || self.hosts.iter().any(|host| host.namespaces.is_none()) {
            bail!("a direct cable needs two machines that are on");
        }
        self.has_direct_cable = true;
        Ok(())
    }

    /// Returns the name of the host at the other end of a host's cable, if that is the direct cable.
    pub(crate) fn far_end(&self, name: &str, net: Net) -> Option<&str> {
        let mut names = self.hosts.iter().map(|host| host.name.as_str());
        names.find(|other| *other != name).filter(|_| self.has_direct_cable && net == Net::Heartbeat)
    }

    /// Powers a host on, with new processes, interfaces, /run and boot id. The host's directory keeps its contents.
    ///
    /// # Errors
    /// Fails if the host is already on, or cannot be created.
    pub fn power_on(&mut self, name: &str) -> anyhow::Result<()> {
        let index = self.host_index(name)?;
        if self.hosts[index].namespaces.is_some() {
            bail!("{name} is on");
        }

        let host_dir = self.host_dir(name);
        for subdirectory in ["ha.d/resource.d", "state", "log"] {
            std::fs::create_dir_all(host_dir.join(subdirectory))?;
        }

        let host_options = NamespaceOptions { name: name.to_owned(), host_dir: Some(host_dir), cleanup_dir: None };
        let namespaces = Namespaces::create(&self.helper, &host_options)?;
        namespaces.run_ip_batch("link set lo up\n", false)?;
        self.hosts[index].namespaces = Some(namespaces);

        for net in Net::ALL {
            self.add_interface(name, net)?;
        }
        match self.far_end(name, Net::Heartbeat) {
            Some(peer) if self.is_powered_on(peer) => _ = self.reconnect_cables(name, &[Net::Heartbeat])?,
            Some(_) => _ = self.pull_cables(name, &[Net::Heartbeat])?,
            None => {}
        }
        Ok(())
    }

    /// Cuts a host's power: its links go down, and its processes and kernel state are lost. Its directory is kept.
    /// Returns the time just before the power is cut.
    ///
    /// # Errors
    /// Fails if the host is already off.
    pub fn power_off(&mut self, name: &str) -> anyhow::Result<u64> {
        let index = self.host_index(name)?;
        let mut namespaces = self.hosts[index].namespaces.take().with_context(|| format!("{name} is off"))?;
        let ports = Net::ALL.map(|net| self.switch_port(name, net).unwrap_or_default());

        let at = crate::now();
        // The kernel may pause between the two commands. The service link goes down last, because a node that noticed
        // its loss would notify its peers and hand its addresses over.
        self.switch.run_ip_batch(&format!("link set {} down\nlink set {} down\n", ports[1], ports[0]), true)?;
        namespaces.kill();
        if let Some(peer) = self.far_end(name, Net::Heartbeat).filter(|peer| self.is_powered_on(peer)) {
            self.pull_cables(peer, &[Net::Heartbeat])?;
        }
        // The kernel destroys the host's ends of the veth pairs asynchronously, but the port names may be needed again
        // sooner.
        self.switch.run_ip_batch(&format!("link del {}\nlink del {}\n", ports[0], ports[1]), true)?;
        Ok(at)
    }

    /// Gives a host a new interface on `net`, with its usual name, MAC address and IP address.
    ///
    /// # Errors
    /// Fails if the host is off, or already has that interface.
    pub fn add_interface(&self, name: &str, net: Net) -> anyhow::Result<()> {
        let (namespaces, port, interface) = (self.host(name)?, self.switch_port(name, net)?, net.interface());
        let (mac, address) = (format_mac(self.mac_address(name, net)?), self.address(name, net)?);

        self.switch.run_ip_batch(
            &format!(
                "link add {port} type veth peer name {interface} address {mac} netns {}\n\
                 link set {port} master br{} up\n",
                namespaces.pid(),
                net.index()
            ),
            false,
        )?;

        let observer_neighbour = match net {
            // The observer never answers ARP requests, so it needs a permanent neighbour entry.
            Net::Service => {
                format!("neigh replace {OBSERVER_IPV4} lladdr {} dev eth0 nud permanent\n", format_mac(OBSERVER_MAC))
            }
            Net::Heartbeat => String::new(),
        };
        namespaces.run_ip_batch(
            &format!("addr add {address}/24 dev {interface}\nlink set {interface} up\n{observer_neighbour}"),
            false,
        )
    }

    /// Returns the names of the hosts, in the order in which they were configured.
    pub fn host_names(&self) -> Vec<String> {
        self.hosts.iter().map(|host| host.name.clone()).collect()
    }

    /// Returns true if the host is powered on.
    pub fn is_powered_on(&self, name: &str) -> bool {
        self.host(name).is_ok()
    }

    /// Returns the namespaces of a host.
    ///
    /// # Errors
    /// Fails if the host is off or unknown.
    pub fn host(&self, name: &str) -> anyhow::Result<&Namespaces> {
        self.hosts[self.host_index(name)?].namespaces.as_ref().with_context(|| format!("{name} is off"))
    }

    /// Returns the namespaces of the client.
    pub fn client(&self) -> &Namespaces {
        &self.client
    }

    /// Returns the namespaces of the [ping target](Self::ping_target_address).
    pub fn ping_target(&self) -> &Namespaces {
        &self.ping_target
    }

    /// Returns the namespaces of the switch.
    pub fn switch(&self) -> &Namespaces {
        &self.switch
    }

    /// Returns the address of the ping target.
    pub fn ping_target_address(&self) -> Ipv4Addr {
        PING_TARGET_IPV4
    }

    /// Returns a host's directory, which contains `ha.d`, `state` and `log`. The host sees it at `/mnt`.
    pub fn host_dir(&self, name: &str) -> PathBuf {
        self.root_dir.path().join(name)
    }

    /// Returns the directory that contains the directories of all hosts.
    pub fn root_dir(&self) -> &Path {
        self.root_dir.path()
    }

    /// Returns a host's fixed IPv4 address on `net`.
    ///
    /// # Errors
    /// Fails if the host is unknown.
    pub fn address(&self, name: &str, net: Net) -> anyhow::Result<Ipv4Addr> {
        Ok(Ipv4Addr::new(10, 77 + net.index(), 0, 10 + self.host_index(name)? as u8))
    }

    /// Adds IPv6 addresses from fd77::/64 on the service network, for the client, the observer and all hosts that are
    /// on.
    ///
    /// # Errors
    /// Fails if the kernel rejects an address.
    pub fn add_ipv6_addresses(&self) -> anyhow::Result<()> {
        let observer_mac = format_mac(OBSERVER_MAC);
        for name in self.host_names().iter().filter(|name| self.is_powered_on(name)) {
            let address = self.address_v6(name)?;
            // The observer never answers neighbour solicitations, so it needs a permanent neighbour entry.
            self.host(name)?.run_ip_batch(
                &format!(
                    "addr add {address}/64 dev eth0 nodad\n\
                     neigh replace {OBSERVER_IPV6} lladdr {observer_mac} dev eth0 nud permanent\n"
                ),
                false,
            )?;
        }
        self.client.run_ip_batch(&format!("addr add {CLIENT_IPV6}/64 dev eth0 nodad\n"), false)
    }

    /// Returns the fixed IPv6 address that [`Lab::add_ipv6_addresses`] gives to a host.
    ///
    /// # Errors
    /// Fails if the host is unknown.
    pub fn address_v6(&self, name: &str) -> anyhow::Result<Ipv6Addr> {
        Ok(Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, 0x10 + self.host_index(name)? as u16))
    }

    /// Returns the MAC address of a host's interface on `net`.
    ///
    /// # Errors
    /// Fails if the host is unknown.
    pub fn mac_address(&self, name: &str, net: Net) -> anyhow::Result<[u8; 6]> {
        Ok([2, 0, 10, 77 + net.index(), 0, 10 + self.host_index(name)? as u8])
    }

    /// Returns the name of the switch port that connects a host to `net`.
    ///
    /// # Errors
    /// Fails if the host is unknown.
    pub fn switch_port(&self, name: &str, net: Net) -> anyhow::Result<String> {
        Ok(format!("m{}n{}", self.host_index(name)?, net.index()))
    }

    fn host_index(&self, name: &str) -> anyhow::Result<usize> {
        self.hosts.iter().position(|host| host.name == name).with_context(|| format!("no machine {name}"))
    }
}

/// Formats a MAC address as colon-separated hexadecimal bytes.
pub(crate) fn format_mac(address: [u8; 6]) -> String {
    address.map(|byte| format!("{byte:02x}")).join(":")
}

/// The observer's source address. The observer sends from the switch ports, so no interface has this address.
pub(crate) const OBSERVER_IPV4: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 250);
pub(crate) const OBSERVER_MAC: [u8; 6] = [2, 0, 10, 77, 0, 250];
pub(crate) const OBSERVER_IPV6: Ipv6Addr = Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, 0x250);
const CLIENT_IPV6: Ipv6Addr = Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, 0x200);
const CLIENT_IPV4: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 200);
const PING_TARGET_IPV4: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);

/// The `ip` commands that create two bridges without forwarding delay and without multicast snooping.
const SWITCH_SETUP: &str = "link set lo up\n\
    link add br0 type bridge stp_state 0 forward_delay 0 mcast_snooping 0\n\
    link add br1 type bridge stp_state 0 forward_delay 0 mcast_snooping 0\n\
    link set br0 addrgenmode none\nlink set br1 addrgenmode none\nlink set br0 up\nlink set br1 up\n";
