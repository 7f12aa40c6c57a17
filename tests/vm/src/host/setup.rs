//! The configuration of the guests: Hearth's three files, the service script, and the boot script.

use super::client::{CLIENT_IP, CLIENT_MAC, VIRTUAL_IP};
use super::cpio::CpioArchive;
use super::event::{GUEST_NAMES, GuestIndex};

/// The timeout of the guests' hardware watchdog, in seconds.
pub const WATCHDOG_TIMEOUT_S: u64 = 6;
/// The number of seconds after which peers assume that a lost node has been reset. It is twice the watchdog timeout,
/// because the kernel may feed the watchdog once more.
pub const ASSUMED_RESET_S: u64 = 2 * WATCHDOG_TIMEOUT_S;
/// The time that `self_fence` allows for stopping the resources.
pub const SELF_FENCE_S: u64 = 8;
/// The deadtime. It is long because software emulation on a busy host occasionally stalls for a second.
pub const DEADTIME_S: u64 = 4;
/// The timeout of a fence device, in seconds.
pub const FENCE_TIMEOUT_S: u64 = 2;
/// The fence timeout for a poison pill on a disk. It must cover the disk timeout and the watchdog timeout.
pub const PILL_TIMEOUT_S: u64 = 16;
/// How long a guest waits for its peer after booting.
pub const INITDEAD_S: u64 = 30;

/// The script of the group's service.
const SERVICE_SCRIPT: &str = "#!/bin/sh
runs() { [ -s /run/writer.pid ] && kill -0 $(cat /run/writer.pid) 2>/dev/null; }
case $1 in
start) runs || { setsid vm-writer </dev/null >/dev/null 2>>/dev/console & echo $! >/run/writer.pid; } ;;
stop)
    while [ -e /run/hangs ]; do usleep 100000; done
    if runs; then
        kill $(cat /run/writer.pid)
        while runs; do usleep 20000; done
    fi
    rm -f /run/writer.pid ;;
status) if runs; then echo running; else echo stopped; exit 3; fi ;;
*) exit 2 ;;
esac
";

/// Creates a VLAN on an active-backup bond, which checks the links of both cards every 100 ms.
const BOND_VLAN_SCRIPT: &str = "modprobe -a 8021q
modprobe bonding mode=active-backup miimon=100
ip link set bond0 up
echo +eth0 >/sys/class/net/bond0/bonding/slaves
echo +eth1 >/sys/class/net/bond0/bonding/slaves
ip link add link bond0 name bond0.7 type vlan id 7
";

/// A cluster configuration that all guests share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterSetup {
    /// True if heartbeats use the network; otherwise they use only the serial line.
    pub uses_network: bool,
    /// True if the network is a VLAN on a bond of both cards.
    pub bond_vlan: bool,
    /// True if the power switches are configured as fence devices.
    pub stonith: bool,
    /// True if the watchdog driver does not allow the watchdog to be disarmed.
    pub nowayout: bool,
    /// True if a third guest is a witness. There is then no serial line.
    pub witness: bool,
    /// True if the fence device is a poison pill on a shared disk. There is then no serial line.
    pub uses_poison_pill: bool,
    /// True if there is no watchdog, and a node resets itself when a stop fails.
    pub self_fence: bool,
    /// True if the virtual IP is the only resource. There is then no watchdog, serial line or `wire_check`.
    pub address_only: bool,
}

impl ClusterSetup {
    /// A pair with a network, a serial line, power switches, and a watchdog that can be disarmed.
    pub const STANDARD: Self = Self {
        uses_network: true,
        bond_vlan: false,
        stonith: true,
        nowayout: false,
        witness: false,
        uses_poison_pill: false,
        self_fence: false,
        address_only: false,
    };

    /// The standard pair, with a VLAN on a bond as its network.
    pub const BOND_VLAN: Self = Self { bond_vlan: true, ..Self::STANDARD };

    /// A pair without power switches, in which a node takes over from a silent peer.
    pub const UNFENCED: Self = Self { stonith: false, ..Self::STANDARD };

    /// Two nodes and a witness, without power switches. A node takes over once the peer's watchdog must have fired.
    pub const WITH_WITNESS: Self = Self { witness: true, ..Self::UNFENCED };

    /// A pair without power switches, which fences through poison pills on a dedicated disk.
    pub const POISON_PILL: Self = Self { uses_poison_pill: true, ..Self::UNFENCED };

    /// Two nodes and a witness that use `self_fence` instead of watchdogs.
    pub const SELF_FENCED: Self = Self { self_fence: true, ..Self::WITH_WITNESS };

    /// A pair with only a serial line, and with a watchdog that Hearth must not arm.
    pub const SERIAL_ONLY: Self = Self { uses_network: false, nowayout: true, ..Self::STANDARD };

    /// A pair in which only the address gate prevents two owners of the virtual IP.
    pub const ADDRESS_ONLY: Self = Self { address_only: true, ..Self::UNFENCED };

    /// Returns the number of guests.
    pub fn guest_count(&self) -> usize {
        if self.witness { 3 } else { 2 }
    }

    /// Returns true if a fence device is configured.
    pub fn has_fencing(&self) -> bool {
        self.stonith || self.uses_poison_pill
    }

    /// Returns true if Hearth arms the watchdog in this setup (R-LEASE-7).
    pub fn arms_watchdog(&self) -> bool {
        !self.nowayout && !self.self_fence && !self.address_only
    }

    /// Adds the configuration files of one guest to `archive`.
    pub fn write_files(&self, guest: GuestIndex, archive: &mut CpioArchive) {
        archive.add_file("etc/rc", 0o755, self.boot_script(guest).as_bytes());
        let option = format!("options i6300esb nowayout={}\n", u8::from(self.nowayout));
        archive.add_file("etc/modprobe.d/watchdog.conf", 0o644, option.as_bytes());
        archive.add_file("etc/ha.d/ha.cf", 0o644, self.ha_cf().as_bytes());
        archive.add_file("etc/ha.d/haresources", 0o644, self.haresources().as_bytes());
        archive.add_file("etc/ha.d/authkeys", 0o600, b"auth 1\n1 sha256 a-key-that-only-this-lab-knows\n");
        archive.add_file("etc/ha.d/resource.d/writer", 0o755, SERVICE_SCRIPT.as_bytes());
    }

    fn ha_cf(&self) -> String {
        let mut text = format!("keepalive 400ms\nwarntime 2s\ndeadtime {DEADTIME_S}s\ninitdead {INITDEAD_S}s\n");
        text += &match self.self_fence {
            true => format!("self_fence reboot {SELF_FENCE_S}s\n"),
            false if self.address_only => String::new(),
            false => format!("watchdog /dev/watchdog {WATCHDOG_TIMEOUT_S}s\n"),
        };
        if self.uses_network {
            let interface = self.interface();
            text += &format!("udpport 694\nucast {interface} 10.77.0.1\nucast {interface} 10.77.0.2\n");
        }

        if self.address_only {
            return text + "wire_check no\nnode a b\n";
        }
        if self.witness {
            return text + "ucast eth0 10.77.0.3\nnode a b\nwitness w\n";
        }
        if self.uses_poison_pill {
            return text + &format!("timeout fence {PILL_TIMEOUT_S}s\nstonith disk /dev/vdc\nnode a b\n");
        }

        text += "baud 115200\nserial /dev/ttyS1\n";
        if self.stonith {
            text += &format!(
                "timeout fence {FENCE_TIMEOUT_S}s\n\
                 stonith_host a /usr/sbin/fence_vm pcmk_host_list=b\n\
                 stonith_host b /usr/sbin/fence_vm pcmk_host_list=a\n"
            );
        } else {
            text += "unfenced_takeover yes\n";
        }
        text + "node a b\n"
    }

    fn haresources(&self) -> String {
        // Without a network, there is no interface for a virtual IP.
        let address = if self.uses_network { format!("{VIRTUAL_IP}/24/{} ", self.interface()) } else { String::new() };
        let service = if self.address_only { "" } else { "Filesystem::/dev/vda::/srv::ext4 writer" };
        format!("a {address}{service}\n")
    }

    fn interface(&self) -> &'static str {
        if self.bond_vlan { "bond0.7" } else { "eth0" }
    }

    fn boot_script(&self, guest: GuestIndex) -> String {
        let (name, host_number, interface) = (GUEST_NAMES[guest], guest + 1, self.interface());
        let bond_vlan_script = if self.bond_vlan { BOND_VLAN_SCRIPT } else { "" };
        let traffic = if self.address_only { outbound_traffic_script() } else { String::new() };
        let init_pill_disk = match guest {
            _ if !self.uses_poison_pill => "",
            0 => "hearth disk show /dev/vdc >/dev/null 2>&1 || hearth disk init /dev/vdc || exit 1\n",
            _ => "until hearth disk show /dev/vdc >/dev/null 2>&1; do usleep 200000; done\n",
        };

        format!(
            "hostname {name}\n\
         ip link set lo up\n\
         {bond_vlan_script}\
         ip link set {interface} up\n\
         ip addr add 10.77.0.{host_number}/24 dev {interface}\n\
         mount -t ext4 /dev/vdb /var/lib/hearth || exit 1\n\
         {init_pill_disk}{traffic}\
         exec hearthd >$LOG 2>&1\n"
        )
    }
}

/// Returns shell commands that keep sending from the virtual IP to the client, as a service with open connections would.
fn outbound_traffic_script() -> String {
    let mac = CLIENT_MAC.map(|byte| format!("{byte:02x}")).join(":");
    format!(
        "arp -s {CLIENT_IP} {mac}\n\
         while :; do ping -q -i 0.1 -I {VIRTUAL_IP} {CLIENT_IP}; usleep 500000; done >/dev/null 2>&1 &\n"
    )
}
