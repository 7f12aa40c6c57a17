#!/bin/sh
# Stands in for keepalived, for scripts that stop or kill it to move an address. The groups need a process of that name.
shell=/run/keepalived-stand-in/keepalived
if [ "${1:-}" = stop ]; then
	# The removal of keepalived's package stops this unit too. A second process keeps the groups until it has started again.
	pgrep -f 'dpkg/info/keepalived\.p|(rpm|dnf5?|yum|zypper) .*keepalived' >/dev/null || exit 0
	exec systemd-run --quiet --collect -p Type=exec -p RuntimeMaxSec=600 "$shell" -c \
		'until systemctl start --job-mode=fail keepalived; do sleep 1; done; systemctl reenable keepalived; sleep 2; exit'
fi

mkdir -p "${shell%/*}" && ln -sf /bin/sh "$shell" || exit
echo $$ >/run/keepalived.pid
exec "$shell" -c 'trap "" HUP; while sleep 86400; do :; done'
