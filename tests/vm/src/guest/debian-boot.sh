#!/bin/sh
# First process of a Debian guest. Overlays the read-only Debian disk with the guest's own disk, copies the programs and the
# files of the scene there, and hands over to the usual init.
set -e
# Without this, an error would panic the kernel, which then spins until the scene times out.
trap 'poweroff -f' EXIT
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
mkdir -p /debian /own /new
mount -t devtmpfs devtmpfs /dev
modprobe -a virtio_pci virtio_blk crc32c_generic ext4 overlay
mount -t ext4 /dev/vdb /own
mount -t ext4 -o ro /dev/vdd /debian
mkdir -p /own/upper /own/work
mount -t overlay -o lowerdir=/debian,upperdir=/own/upper,workdir=/own/work overlay /new
cp -af /files/. /init /new/
cp -af /etc/drivers /new/etc/
cp -af /usr/sbin/hearth /usr/sbin/hearthd /usr/sbin/fence_vm /new/usr/sbin/
cp -af /usr/bin/vm-* /new/usr/bin/
mkdir -p /new/debian
mount --move /debian /new/debian
umount /dev
exec switch_root /new /init
