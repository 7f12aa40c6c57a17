//! What is configured on the guests: the three files of Hearth, a script, and how a machine starts.

use super::client::{CLIENT_IP, CLIENT_MAC, VIRTUAL_IP};
use super::cpio::Archive;
use super::event::{NAMES, Who};

/// The watchdog's timeout.
pub const WATCHDOG_S: u64 = 6;
/// The time after which the peers count a node as reset: twice the timeout, because the kernel may ping the device once more.
pub const RESET_S: u64 = 2 * WATCHDOG_S;
/// What `self_fence` leaves to stop in.
pub const SELF_FENCE_S: u64 = 8;
/// The deadtime: software emulation on a busy machine stands still for a second now and then.
pub const DEADTIME_S: u64 = 4;
/// The time that a fence device may take.
pub const FENCE_S: u64 = 2;
/// The same where it is a poison pill on a disk: it must last for a patience and the watchdog.
pub const PILL_S: u64 = 16;
/// How long a guest waits for the other one when it has booted.
pub const INITDEAD_S: u64 = 30;

/// The script of the group's service.
const SERVICE: &str = "#!/bin/sh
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

/// Makes the VLAN and what is below it, a bond that uses one card at a time and looks at both each 100 ms.
const STACK: &str = "modprobe -a 8021q
modprobe bonding mode=active-backup miimon=100
ip link set bond0 up
echo +eth0 >/sys/class/net/bond0/bonding/slaves
echo +eth1 >/sys/class/net/bond0/bonding/slaves
ip link add link bond0 name bond0.7 type vlan id 7
";

/// One way to configure all guests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setup {
    /// Heartbeats over the network; else over the serial line alone.
    pub network: bool,
    /// That network is a VLAN on a bond of both cards.
    pub stacked: bool,
    /// Power switches as fence devices.
    pub stonith: bool,
    /// The watchdog's driver never lets it be closed again.
    pub nowayout: bool,
    /// A third guest that votes and runs nothing; no serial line.
    pub witness: bool,
    /// Poison pills on a disk as fence device; no serial line.
    pub pill: bool,
    /// No watchdog: a machine resets itself when a stop fails.
    pub self_fence: bool,
    /// The virtual IP is the only resource. There is no watchdog, serial line or `wire_check`.
    pub address_only: bool,
}

impl Setup {
    /// Network and serial line, switches, a watchdog that can be closed.
    pub const USUAL: Self = Self {
        network: true,
        stacked: false,
        stonith: true,
        nowayout: false,
        witness: false,
        pill: false,
        self_fence: false,
        address_only: false,
    };

    /// The usual pair, whose network is a VLAN on a bond.
    pub const STACKED: Self = Self { stacked: true, ..Self::USUAL };

    /// Without switches: whoever is silent is taken over from.
    pub const UNFENCED: Self = Self { stonith: false, ..Self::USUAL };

    /// Without switches, and with a witness: what a watchdog has reset is taken over.
    pub const WITNESSED: Self = Self { witness: true, ..Self::UNFENCED };

    /// Without switches: a disk of its own tells a machine to end itself.
    pub const PILL: Self = Self { pill: true, ..Self::UNFENCED };

    /// Beside a witness, without watchdogs.
    pub const SELF_FENCED: Self = Self { self_fence: true, ..Self::WITNESSED };

    /// The serial line alone, and a watchdog that Hearth must not arm.
    pub const SERIAL: Self = Self { network: false, nowayout: true, ..Self::USUAL };

    /// A pair in which only the address gate prevents two owners of the virtual IP.
    pub const ADDRESS_ONLY: Self = Self { address_only: true, ..Self::UNFENCED };

    /// How many guests there are.
    pub fn guests(&self) -> usize {
        if self.witness { 3 } else { 2 }
    }

    /// Whether a machine can be fenced.
    pub fn fences(&self) -> bool {
        self.stonith || self.pill
    }

    /// Whether Hearth arms the watchdog here (R-LEASE-7).
    pub fn arms(&self) -> bool {
        !self.nowayout && !self.self_fence && !self.address_only
    }

    /// Writes the files of one guest.
    pub fn write(&self, who: Who, archive: &mut Archive) {
        archive.file("etc/rc", 0o755, self.rc(who).as_bytes());
        let option = format!("options i6300esb nowayout={}\n", u8::from(self.nowayout));
        archive.file("etc/modprobe.d/watchdog.conf", 0o644, option.as_bytes());
        archive.file("etc/ha.d/ha.cf", 0o644, self.ha_cf().as_bytes());
        archive.file("etc/ha.d/haresources", 0o644, self.haresources().as_bytes());
        archive.file("etc/ha.d/authkeys", 0o600, b"auth 1\n1 sha256 a-key-that-only-this-lab-knows\n");
        archive.file("etc/ha.d/resource.d/writer", 0o755, SERVICE.as_bytes());
    }

    fn ha_cf(&self) -> String {
        let mut text = format!("keepalive 400ms\nwarntime 2s\ndeadtime {DEADTIME_S}s\ninitdead {INITDEAD_S}s\n");
        text += &match self.self_fence {
            true => format!("self_fence reboot {SELF_FENCE_S}s\n"),
            false if self.address_only => String::new(),
            false => format!("watchdog /dev/watchdog {WATCHDOG_S}s\n"),
        };
        if self.network {
            let interface = self.interface();
            text += &format!("udpport 694\nucast {interface} 10.77.0.1\nucast {interface} 10.77.0.2\n");
        }
        if self.address_only {
            return text + "wire_check no\nnode a b\n";
        }
        if self.witness {
            return text + "ucast eth0 10.77.0.3\nnode a b\nwitness w\n";
        }
        if self.pill {
            return text + &format!("timeout fence {PILL_S}s\nstonith disk /dev/vdc\nnode a b\n");
        }
        text += "baud 115200\nserial /dev/ttyS1\n";
        if self.stonith {
            text += &format!(
                "timeout fence {FENCE_S}s\n\
                 stonith_host a /usr/sbin/fence_vm pcmk_host_list=b\n\
                 stonith_host b /usr/sbin/fence_vm pcmk_host_list=a\n"
            );
        }
        text + "node a b\n"
    }

    fn haresources(&self) -> String {
        // Without a network there is none for an address to answer on.
        let address = if self.network { format!("{VIRTUAL_IP}/24/{} ", self.interface()) } else { String::new() };
        let service = if self.address_only { "" } else { "Filesystem::/dev/vda::/srv::ext4 writer" };
        format!("a {address}{service}\n")
    }

    fn interface(&self) -> &'static str {
        if self.stacked { "bond0.7" } else { "eth0" }
    }

    fn rc(&self, who: Who) -> String {
        let (name, last, interface) = (NAMES[who], who + 1, self.interface());
        let stack = if self.stacked { STACK } else { "" };
        let traffic = if self.address_only { outbound_traffic_script() } else { String::new() };
        let prepare = match who {
            _ if !self.pill => "",
            0 => "hearth disk show /dev/vdc >/dev/null 2>&1 || hearth disk init /dev/vdc || exit 1\n",
            _ => "until hearth disk show /dev/vdc >/dev/null 2>&1; do usleep 200000; done\n",
        };
        format!(
            "hostname {name}\n\
         ip link set lo up\n\
         {stack}\
         ip link set {interface} up\n\
         ip addr add 10.77.0.{last}/24 dev {interface}\n\
         mount -t ext4 /dev/vdb /var/lib/hearth || exit 1\n\
         {prepare}{traffic}\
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
