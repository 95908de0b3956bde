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
# invalid config. The script waits for other programs to finish writing FILE, and starts over if FILE
# changes in the meantime. The reload is skipped if nothing changed. If it fails, the file as this
# run found it is restored and reloaded. FILE.gossipd-old holds that version until a reload
# succeeds; if the script is killed or the proxy is down, the next run finds it and reloads.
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
seen=$cfg.gossipd-seen new=$cfg.gossipd-new old=$cfg.gossipd-old lock=$cfg.gossipd-lock
export cfg seen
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
trap 'rm -f "$seen" "$new" "$lock"' EXIT
trap 'exit 1' HUP INT TERM

lines=$(sh "$proxy" lines) || case $? in
  3) exit 0 ;;
  *) die "failed to generate the server list; $cfg is unchanged" ;;
esac

# Succeeds if a process has the file open for writing. Only Linux shows this, and only root sees the
# processes of other users.
is_being_written() {
  # shellcheck disable=SC2012 # only ls portably shows both the mode and the target of a link
  ls -l /proc/[0-9]*/fd 2>/dev/null |
    awk '/^l.w/ && substr($0, index($0, " -> ") + 4) == ENVIRON["cfg"] { found = 1 } END { exit !found }'
}

# Writes and validates the new file. Exits if there is nothing to do.
stage() {
  cp -p "$cfg" "$seen"
  cp -p "$seen" "$new"
  printf '%s\n' "$lines" | awk '
    FILENAME != ENVIRON["seen"] { if (NF) lines = lines $0 "\n"; next }
    { trimmed = $0; gsub(/^[ \t]+|[ \t\r]+$/, "", trimmed) }
    trimmed == ENVIRON["end"] { ends++; inside = 0 }
    !inside
    trimmed == ENVIRON["begin"] { begins++; inside = 1; printf "%s", lines }
    END { exit begins != 1 || ends != 1 || inside }' - "$seen" >"$new" ||
    die "$cfg must contain one line '$begin' followed by one line '$end'"
  if cmp -s "$new" "$seen" && [ ! -e "$old" ]; then exit 0; fi
  sh "$proxy" check "$new" || die "the proxy rejected the new configuration; not changing $cfg"
}

tries=0
while :; do
  if ! is_being_written; then
    stage
    if cmp -s "$seen" "$cfg" && ! is_being_written; then break; fi
  fi
  tries=$((tries + 1))
  [ "$tries" -lt 60 ] || die "another program is still writing $cfg; not changing it"
  sleep 0.5
done

[ -e "$old" ] && was_pending=true || was_pending=false
mv -f "$seen" "$old"
cp -p "$new" "$seen"
mv -f "$new" "$cfg"
sh "$proxy" reload && status=0 || status=$?
case $status in
  0) rm -f "$old" ;;
  2) die "wrote $cfg, but the proxy is not running" ;;
  *)
    cmp -s "$seen" "$cfg" ||
      die "the proxy did not load $cfg; not restoring the previous version, because it has been edited"
    cp -p "$old" "$new"
    mv -f "$new" "$cfg"
    # An earlier run may have written the restored version without reloading it.
    if sh "$proxy" reload || ! $was_pending; then rm -f "$old"; fi
    die "the proxy did not load $cfg; restored the previous version"
    ;;
esac
