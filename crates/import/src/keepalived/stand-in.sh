#!/bin/sh
# Stands in for keepalived, for scripts that stop or kill it to move an address. The groups need a process of that name.
mkdir -p /run/keepalived-stand-in && ln -sf /bin/sh /run/keepalived-stand-in/keepalived || exit
echo $$ >/run/keepalived.pid
exec /run/keepalived-stand-in/keepalived -c 'trap "" HUP; while sleep 86400; do :; done'
