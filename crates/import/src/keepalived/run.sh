# shellcheck shell=sh
# Ends without running the program, as keepalived does when it disables a script.
skip() {
	echo "$1, so keepalived would not run the script either" >&2
	exit "${skip_status:-0}"
}

# Succeeds if only root can change the file $1 and the directories above it.
is_secure() {
	while [ -n "${1%/*}" ]; do set -- "${1%/*}" "$@"; done
	writable=$(find / "$@" -prune \( ! -uid 0 -o \( ! -type d -o ! -perm -1000 \) \( -perm -002 -o -perm -020 ! -gid 0 \) \)) &&
		[ -z "$writable" ]
}

# run USER GROUP secure|any PROGRAM [ARGUMENT...]
# Replaces this shell with the program, so that the program finds no additional process. An empty USER selects
# keepalived's default. `secure` applies the rule of enable_script_security.
run() {
	user=$1 group=$2 rule=$3 program=$4
	shift 4
	cd / || exit
	account=$(getent passwd -- "${user:-keepalived_script}") || { [ -z "$user" ] && account=$(getent passwd 0); } ||
		skip "there is no user $user"
	uid=${account#*:*:} && gid=${uid#*:} && uid=${uid%%:*} && gid=${gid%%:*}
	if [ -n "$group" ]; then
		gid=$(getent group -- "$group") || skip "there is no group $group"
		gid=${gid#*:*:} && gid=${gid%%:*}
	fi

	if [ "${program#*/}" = "$program" ]; then
		IFS=:
		for directory in $PATH; do
			[ -f "$directory/$program" ] && [ -x "$directory/$program" ] && program=$directory/$program && break
		done
		unset IFS
	fi
	[ "${program#/}" != "$program" ] || program=/$program
	{ [ -f "$program" ] && [ -x "$program" ]; } || skip "$program is missing or not executable"

	if [ "$rule" = secure ] && { [ "$uid" = 0 ] || [ "$gid" = 0 ] || [ -u "$program" ] || [ -g "$program" ]; }; then
		target=$(readlink -f "$program") || exit
		is_secure "$target" || skip "users other than root can change $target"
		# Do not follow the symbolic links again, but keep the name, because some programs depend on it.
		program=${target%/*}/${program##*/}
		[ "$(readlink -f "$program")" = "$target" ] || program=$target
	fi

	HOME=${account%:*} && export HOME="${HOME##*:}"
	unset LC_ALL
	[ "$uid:$gid" != 0:0 ] || exec "$program" "$@"
	setpriv --reuid "$uid" --regid "$gid" --groups "$gid" test -x "$program" || skip "$program is not executable for its user"
	exec setpriv --reuid "$uid" --regid "$gid" --groups "$gid" "$program" "$@"
}
