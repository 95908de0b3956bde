#!/bin/sh
# Regenerates the lines between the markers BEGIN and END in a proxy's config file and reloads the
# proxy. Used by haproxy.sh and nginx.sh.
#
# Usage: update-block.sh FILE BEGIN END PROXY
#
# PROXY is a shell script that implements three subcommands:
#   PROXY lines       Print the new lines. Exit with 3 to keep the current ones.
#   PROXY check FILE  Exit with 0 if FILE is a valid configuration.
#   PROXY reload      Exit with 0 on success, 2 if the proxy is not running, or any other status if
#                     the reload failed.
#
# The new file is validated and then renamed into place, so the proxy never sees a partial or
# invalid config. The reload is skipped if nothing changed. If it fails, the previous file is
# restored and reloaded. FILE.gossipd-old holds the previous file during an update; if the script is
# killed, the next run finds it and completes the reload.
#
# FILE is replaced by a new file with the same owner and mode. In a container, mount its directory
# rather than the file itself.
set -eu
export LC_ALL=C begin="$2" end="$3"
proxy=$4
die() {
  echo "update-block.sh: $*" >&2
  exit 1
}
[ -f "$1" ] || die "file not found: $1"
cfg=$(readlink -f -- "$1")
export cfg
new=$cfg.gossipd-new old=$cfg.gossipd-old lock=$cfg.gossipd-lock
[ -w "${cfg%/*}/" ] || die "cannot write to ${cfg%/*}"

# Serialize runs with a symlink that points to the owner's PID. The lock is stale if the owner has
# exited or it is over ten minutes old (the PID may have been reused). The mkdir ensures that only
# one waiter removes a stale lock.
tries=0
until ln -s $$ "$lock" 2>/dev/null; do
  owner=$(readlink "$lock" || :)
  if [ -n "$owner" ] && { ! kill -0 "$owner" || [ -n "$(find "$lock" -mmin +10)" ]; } &&
    mkdir "$lock.stale"; then
    [ "$(readlink "$lock")" != "$owner" ] || rm -f "$lock"
    rmdir "$lock.stale"
  fi 2>/dev/null
  tries=$((tries + 1))
  [ "$tries" -lt 300 ] || die "$lock is held by PID '$owner' (if stale, remove it and $lock.stale)"
  sleep 0.1
done
trap 'rm -f "$new" "$lock"' EXIT
trap 'exit 1' HUP INT TERM

lines=$(sh "$proxy" lines) || case $? in
  3) exit 0 ;;
  *) die "failed to generate the server list; $cfg is unchanged" ;;
esac
cp -p "$cfg" "$new"
printf '%s\n' "$lines" | awk '
  FILENAME != ENVIRON["cfg"] { if (NF) lines = lines $0 "\n"; next }
  { trimmed = $0; gsub(/^[ \t]+|[ \t\r]+$/, "", trimmed) }
  trimmed == ENVIRON["end"] { ends++; inside = 0 }
  !inside
  trimmed == ENVIRON["begin"] { begins++; inside = 1; printf "%s", lines }
  END { exit begins != 1 || ends != 1 || inside }' - "$cfg" >"$new" ||
  die "$cfg must contain one line '$begin' followed by one line '$end'"

if cmp -s "$new" "$cfg" && [ ! -e "$old" ]; then exit 0; fi
sh "$proxy" check "$new" || die "the proxy rejected the new configuration; not changing $cfg"
[ -e "$old" ] || ln "$cfg" "$old" 2>/dev/null || cp -p "$cfg" "$old"
mv -f "$new" "$cfg"
sh "$proxy" reload && status=0 || status=$?
case $status in
  0) rm -f "$old" ;;
  2) die "wrote $cfg, but the proxy is not running" ;;
  *)
    mv -f "$old" "$cfg"
    sh "$proxy" reload || :
    die "the proxy did not load $cfg; restored the previous version"
    ;;
esac
