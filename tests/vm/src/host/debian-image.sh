# shellcheck shell=bash
# Builds the root disk of Debian guests. Runs after tests/hosts/hosts.sh.
# Arguments: the output directory, the image of the systemd hosts, the kernel package, further packages.
set -euo pipefail
output=$1 base=$2 kernel=$3
shift 3

make_services "$base"
echo "building the Debian disk in $output: some minutes, once"
rm -rf "$output"
mkdir -p "$output"
cd "$output"
cp -a "$base" root
add_packages "$PWD/root" "$@"
apt-get -qq download "$kernel"
dpkg-deb --extract ./*.deb kernel
version=$(ls kernel/lib/modules)
mv kernel/lib/modules root/usr/lib/
chroot root depmod "$version"
truncate -s 4G disk
mkfs.ext4 -q -d root disk
rm -rf root kernel ./*.deb
