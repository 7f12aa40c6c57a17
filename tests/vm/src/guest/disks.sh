# Disks as administrators have them, each with something in the way that keeps it in use, and a pair that moves them all.
export DM_DISABLE_UDEV=1
mkdir -p /run/lock/lvm /etc/lvm
cat >/run/tools <<'FILE'
# Not those that this shell has built in.
for tool in blkid losetup mount nsenter umount; do eval "$tool() { /usr/sbin/$tool \"\$@\"; }"; done
FILE
. /run/tools
/sbin/modprobe -a loop dm_mod dm_snapshot dm_crypt zram ext4 overlay xts
quiet() { "$@" >/run/said 2>&1 || { echo "FAILED $*"; cat /run/said; }; }
lvm() { quiet /usr/sbin/lvm "$@" --config 'activation { udev_sync = 0 udev_rules = 0 }'; }
format() { quiet mkfs.ext4 -q -F "$@"; }
over() { losetup -n -O NAME -j "$1" | xargs; }

# --- what there is
truncate -s 400M /run/disk
quiet sgdisk -n 1:0:+24M -n 2:0:+24M -c "2:my_data" -n 3:0:+24M -n 4:0:+64M -n 5:0:+160M /run/disk
quiet losetup -P -f /run/disk
disk=$(over /run/disk)
lvm pvcreate "${disk}p5"
lvm vgcreate store "${disk}p5"
for name in plain kept image vault swap trick layers box; do
    lvm lvcreate -y -n $name -L 16M store
    format /dev/store/$name
done
for part in 1 2 3; do format "${disk}p$part"; done
dd if=/dev/urandom of=/run/key bs=64 count=1 2>/dev/null
quiet cryptsetup luksFormat --type luks2 --pbkdf pbkdf2 --pbkdf-force-iterations 1000 -q "${disk}p4" /run/key
quiet cryptsetup open --key-file /run/key "${disk}p4" secret
format /dev/mapper/secret
echo 24M >/sys/block/zram0/disksize
format /dev/zram0
tag() { blkid -p -o value -s "$1" "$2"; }

rows="plain /dev/store/plain
kept UUID=$(tag UUID /dev/store/kept)
image /dev/mapper/store-image
vault /dev/store/vault
swap /dev/store/swap
trick /dev/store/trick
layers /dev/store/layers
box /dev/store/box
part ${disk}p1
label PARTLABEL=my_data
uuid PARTUUID=$(tag PART_ENTRY_UUID "${disk}p3")
secret /dev/mapper/secret
ram /dev/zram0"

# --- the pair
ip link set lo up
ip link add outer type bridge; ip link set outer up
for node in a b; do
    files $node
    # Tells of a disk that is mounted anywhere else at the moment when the service on it starts.
    cat >/etc/$node/resource.d/alone <<'FILE'
#!/bin/sh
name=/run/alone.$(basename "$1").$$
here=/run/service.$(readlink /proc/self/ns/net | tr -dc 0-9).$(basename "$1")
case $2 in
start)
    disk=$(awk -v at="$1" '$5 == at { print $3 }' /proc/self/mountinfo | tail -1)
    [ -n "$disk" ] || { echo "$1 is not mounted" >>/run/two; exit 1; }
    for table in $(grep -l " $disk " /proc/[0-9]*/mountinfo 2>/dev/null); do
        there=$(readlink "${table%mountinfo}ns/mnt")
        # One that has ended meanwhile is nowhere.
        [ -z "$there" ] || [ "$there" = "$(readlink /proc/self/ns/mnt)" ] ||
            echo "$1 is mounted twice: $(tr '\0' ' ' <"${table%mountinfo}cmdline")" >>/run/two
    done
    touch "$here" ;;
stop) rm -f "$here" ;;
status) if [ -e "$here" ]; then echo running; else echo stopped; fi ;;
esac
FILE
    chmod 755 /etc/$node/resource.d/alone
    echo "$rows" | while read -r name device; do
        mkdir -p "/srv/$name"
        echo "a Filesystem::$device::/srv/$name::ext4 alone::/srv/$name"
    done >/etc/$node/haresources
    quietly hearth check -d /etc/$node
done
daemon() {
    ip netns add "$1"; ip -n "$1" link set lo up
    cable "$1" eth0 outer "$2"
    beside "$1" hearthd -d "/etc/$1" --run "/run/$1" --state "/var/$1" </dev/null >>"/run/log.$1" 2>&1
    echo $! >"/run/pid.$1"
}
# in_it NODE COMMAND...: where that node's daemon mounts.
in_it() { local node=$1; shift; nsenter -t "$(cat "/run/pid.$node")" -m -n "$@"; }
has() { grep -q " /srv/$2 " "/proc/$(cat "/run/pid.$1")/mountinfo"; }
runs() { has "$1" "$2" && ls /run/service.*."$2" >/dev/null 2>&1; }
mkdir -p /run/a /run/b
daemon a 10.9.0.1/24; daemon b 10.9.0.2/24
names=$(echo "$rows" | cut -d' ' -f1)
for name in $names; do verdict "a has $name" within 90 runs a "$name"; done
cat /run/two 2>/dev/null

# --- what is in the way
cat >/run/busy <<'FILE'
. /run/tools
mkdir -p /mnt/backup /mnt/image /mnt/vault /mnt/merged
# A backup reads a snapshot, which has the same UUID.
/usr/sbin/lvm lvcreate -q -y -s -n backup -L 8M store/kept --config 'activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }'
mount -o ro /dev/store/backup /mnt/backup
# An image on the disk is a disk itself.
truncate -s 8M /srv/image/file; mkfs.ext4 -q -F /srv/image/file; mount -o loop /srv/image/file /mnt/image
# And an encrypted one.
truncate -s 24M /srv/vault/file; losetup -f /srv/vault/file
cryptsetup open --type plain --cipher aes-xts-plain64 --key-size 256 --key-file /run/key \
    "$(losetup -n -O NAME -j /srv/vault/file | xargs)" vault
mkfs.ext4 -q -F /dev/mapper/vault; mount /dev/mapper/vault /mnt/vault
dd if=/dev/zero of=/srv/swap/file bs=1M count=8 2>/dev/null; chmod 600 /srv/swap/file; mkswap /srv/swap/file; swapon /srv/swap/file
truncate -s 8M /srv/trick/file; losetup -f /srv/trick/file
loop=$(losetup -n -O NAME -j /srv/trick/file | xargs); mkswap "$loop"; swapon "$loop"
mkdir -p /srv/layers/one /srv/layers/two /srv/layers/up /srv/layers/work
mount -t overlay -o lowerdir=/srv/layers/one:/srv/layers/two,upperdir=/srv/layers/up,workdir=/srv/layers/work none /mnt/merged
mkdir -p /srv/box/l/one /srv/box/id/diff /srv/box/id/work /srv/box/id/merged
cd /srv/box; mount -t overlay -o lowerdir=l/one,upperdir=id/diff,workdir=id/work none /srv/box/id/merged
cp /bin/busybox /srv/box/id/merged/sleep
mkdir -p /srv/box/id/merged/proc
cd /; unshare -m --propagation private chroot /srv/box/id/merged /sleep 100000 </dev/null >/dev/null 2>&1 &
sleep 1
FILE
in_it a sh /run/busy 2>&1 | sed 's/^/busy: /'
in_it a cat /proc/self/mountinfo | grep -E "srv|mnt"
cat /proc/swaps

move() { # FROM TO
    local began; began=$(now)
    ask "$1" move --from "$1" 2>&1 | tail -3
    for name in $names; do verdict "$name has moved from $1 to $2" within 70 runs "$2" "$name"; done
    echo "after $(since "$began")"
    same "$(cat /run/two 2>/dev/null)" "" && echo "ok nothing was mounted twice" || echo "FAILED something was mounted twice"
    rm -f /run/two
}
move a b
grep -hE "unmount|busy|swap|taken|sent|stop" /run/log.a | tail -40
ask a timeline | tail -50
move b a
ask a status
echo "ok all was played"
sync
poweroff -f
