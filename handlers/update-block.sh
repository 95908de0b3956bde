#!/bin/sh
# Regenerates the lines between the markers BEGIN and END in a proxy's config file and reloads the
# proxy. Used by haproxy.sh and nginx.sh.
#
# Usage: update-block.sh FILE BEGIN END PROXY
#        update-block.sh --master PID_FILE NAME SIGNAL
#        update-block.sh --workers PID_FILE NAME SIGNAL
#        update-block.sh --reload PID_FILE NAME SIGNAL
#        update-block.sh --check PID_FILE FILE COMMAND...
#
# PROXY is a shell script that implements three subcommands:
#   PROXY lines FILE  Print the new lines. FILE contains the current ones. Exit with 3 to keep them.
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
#
# PROXY can call the other forms, which keep a stale PID file or a less privileged user from deciding
# what is signalled or run. See print_master, reload_master and run_check below.
set -eu
export LC_ALL=C
die() {
  echo "update-block.sh: $1" >&2
  exit "${2:-1}"
}

# Sets mode, uid and gid from a file. The arguments are passed to ls, because stat is not portable.
read_owner() {
  read -r mode _ uid gid _ <<END
$(ls -ldn "$@")
END
}

# Sets name, state, user (the real user ID), caught and blocked (signal masks) and title from a process.
read_process() {
  if [ -d /proc/self/fd ]; then
    process=$(awk -F '\t' -v pid="$1" '{ field[$1] = $2 } END {
      if (field["Tgid:"] == pid) print field["Uid:"], substr(field["State:"], 1, 1), field["SigCgt:"],
        field["SigBlk:"], field["Name:"] }' "/proc/$1/status") title=$(tr '\0' ' ' <"/proc/$1/cmdline")
  else
    process=$(ps -o ruid= -o state= -p "$1")" ffffffff 0000 "$(ps -o ucomm= -p "$1")
    title=$(ps -o args= -p "$1")
  fi 2>/dev/null
  read -r user state caught blocked name <<END
$process
END
}

# Succeeds if the hexadecimal signal mask $1 contains the signal $2 (HUP or USR2).
has_signal() {
  case $2 in HUP) bit=1 ;; *) bit=2048 ;; esac
  [ $((0x0${1#"${1%????}"} & bit)) -ne 0 ]
}

# Prints the PID in the file $1 if it is safe to send the signal $3 (HUP or USR2) to that process,
# whose name must match the regular expression $2. Exits with 2 otherwise.
print_master() {
  if [ ! -f "$1" ] || [ ! -r "$1" ]; then die "cannot read the PID file $1" 2; fi
  read_owner -- "$1"
  link_uid=$uid
  # Inspect the open file, so that it cannot be replaced between the check and the read.
  {
    read_owner -L /dev/fd/0
    read -r pid _ || :
  } <"$1"
  case $pid in '' | 0* | *[!0-9]*) die "$1 does not contain a PID" 2 ;; *) ;; esac

  # A proxy that is starting or reloading has no signal handler yet. The signal would kill it or be lost.
  tries=0
  while :; do
    read_process "$pid" || :
    case $state in '' | Z*) die "$1 is stale: process $pid is not running" 2 ;; *) ;; esac
    printf '%s\n' "$name" | grep -Eq "^($2)" || die "$1 is stale: process $pid is another program" 2
    case $title in *': worker'* | *': cache'*) die "$1 is stale: process $pid is a worker" 2 ;; *) ;; esac
    ! has_signal "$caught" "$3" || break
    tries=$((tries + 1))
    [ "$tries" -lt 30 ] || die "process $pid in $1 is not a master process: it does not handle SIG$3" 2
    sleep 0.1
  done

  # Whoever can write the file must be able to signal the process without our help.
  for writer in "$link_uid" "$uid"; do
    case $writer in
      0 | "$(id -u)" | "$user") ;;
      *) die "ignoring $1: it belongs to user $writer, but process $pid belongs to user $user" 2 ;;
    esac
  done
  case $mode:$gid in
    ????????w*) ;;
    ?????[!w]* | *:0 | *:"$(id -g)") echo "$pid" && return ;;
    *) ;;
  esac
  die "ignoring $1: other users can write to it (run chmod go-w)" 2
}

list_children() {
  if [ -d /proc/self/fd ]; then
    grep -ls "^PPid:[[:space:]]*$1\$" /proc/[0-9]*/status | cut -d / -f 3
  else
    pgrep -P "$1"
  fi | tr '\n' ' '
}

# Succeeds if the process $1 runs and does not block the signal $2. Both proxies block it while they
# load a configuration, and so does a new worker until it accepts connections.
is_ready() {
  read_process "$1" || :
  case $state in '' | Z*) return 1 ;; *) ! has_signal "$blocked" "$2" ;; esac
}

# Sends the signal to the process that print_master selects, and succeeds once a new worker is ready.
# It gives up after 4 seconds in which the proxy loads nothing, or after 5 minutes in total. Both limits
# count polls, so they are longer on a busy host.
reload_master() {
  master=$(print_master "$@") || exit
  # A reload in progress may have read the previous file, so its workers must not count as new.
  total=0
  until is_ready "$master" "$3"; do
    [ $((total += 1)) -le 600 ] || die "process $master in $1 keeps SIG$3 blocked"
    sleep 0.05
  done
  before=" $(list_children "$master")"
  kill -s "$3" "$master" || exit 2
  idle=0 has_forked=false
  while [ $((idle += 1)) -le 80 ] && [ $((total += 1)) -le 6000 ]; do
    sleep 0.05
    kill -0 "$master" 2>/dev/null || die "process $master in $1 exited during the reload"
    is_ready "$master" "$3" && is_loading=false || is_loading=true
    master_name=$name
    for child in $(list_children "$master"); do
      case $before in *" $child "*) continue ;; *) ;; esac
      # The master also forks other programs, for example for Lua's os.execute.
      if is_ready "$child" "$3" && [ "$name" = "$master_name" ]; then return; fi
      if [ "$name" = "$master_name" ]; then idle=0 has_forked=true is_loading=true; fi
    done
    if $has_forked; then
      # From HAProxy 3.1, the new worker loads the configuration, and exits if that fails.
      $is_loading || break
    elif $is_loading; then
      idle=0
    fi
  done
  die "process $master in $1 started no new worker after SIG$3; check the proxy's log"
}

# Runs a command that validates the config file $2. Validation executes the modules and scripts that
# the file names, so root validates another user's file as that user, unless the PID file or
# socket $1 shows that the proxy loads it as root anyway.
run_check() {
  pid_file=$1 file=$2
  shift 2
  [ "$(id -u)" -eq 0 ] || exec "$@"
  if [ -s "$pid_file" ] || [ -S "$pid_file" ]; then
    read_owner -- "$pid_file"
    [ "$uid" -ne 0 ] || exec "$@"
  fi
  for path in "${file%/*}/" "$file"; do
    read_owner -- "$path"
    [ "$uid" -ne 0 ] || continue
    # shellcheck disable=SC2012 # only ls portably shows the name of the owner
    account=$(ls -ld -- "$path" | awk '{ print $3 }')
    # The owner can read the environment of its processes.
    unset SERF_RPC_AUTH GOSSIPD_RPC_AUTH GOSSIPD_ENCRYPT_KEY GOSSIPD_HTTP_TOKEN
    if ! setpriv --help 2>&1 | grep -q reuid; then
      # shellcheck disable=SC2016 # expanded by the inner shell
      su -s /bin/sh -c 'exec "$0" "$@"' -- "$account" "$@"
    elif group=$(id -g "$account" 2>/dev/null); then
      setpriv --reuid "$uid" --regid "$group" --init-groups "$@"
    else
      setpriv --reuid "$uid" --regid "$uid" --clear-groups "$@"
    fi && exit
    die "validation failed as user $account, who owns $path. If the proxy runs as root and needs files \
that $account cannot read, set HAPROXY_PID_FILE or NGINX_PID_FILE to its PID file, or set \
HAPROXY_CHECK or NGINX_CHECK to a validation command"
  done
  exec "$@"
}

case $1 in
  --master)
    print_master "$2" "$3" "$4"
    exit
    ;;
  --workers)
    master=$(print_master "$2" "$3" "$4")
    list_children "$master"
    exit
    ;;
  --reload)
    reload_master "$2" "$3" "$4"
    exit
    ;;
  --check) shift && run_check "$@" ;;
  *) ;;
esac

export begin="$2" end="$3"
proxy=$4
[ -f "$1" ] || die "file not found: $1"
cfg=$(readlink -f -- "$1")
seen=$cfg.gossipd-seen new=$cfg.gossipd-new old=$cfg.gossipd-old lock=$cfg.gossipd-lock
export cfg seen
[ -w "${cfg%/*}/" ] || die "cannot write to ${cfg%/*}"

has_line() {
  sed 's/^[[:space:]]*//; s/[[:space:]]*$//' "$cfg" | grep -qxF -e "$1"
}

# The built-in load balancer's markers end with the name of the pool, as in "# gossipd begin web".
pool=${BACKEND_ROLE:-web}
if [ -z "${BACKEND_ROLE:-}" ] && [ -n "${SERF_POOL_SERVERS+set}" ] && ! has_line "$begin"; then
  # The servers of a handler pool can have any role, so only a sole block is known to be theirs.
  pool=$(awk '{ $1 = $1 } $0 == ENVIRON["begin"] " " $NF { printf "%s%s", n++ ? " " : "", $NF }' "$cfg")
  case $pool in *' '*) die "$cfg has several blocks ($pool); set BACKEND_ROLE to select one" ;; esac
fi
if ! has_line "$begin" && has_line "$begin $pool"; then begin="$begin $pool" end="$end $pool"; fi

# Succeeds if the process is another run of this script. After a restart, the PID in a left-over lock
# may belong to any program.
is_other_run() {
  read_process "$1" || :
  [ "$1" != $$ ] && case $title in *"${0##*/}"*) ;; *) false ;; esac
}

# Serialize runs with a symlink that points to the owner's PID. The lock is stale if the owner has
# exited or it is over ten minutes old. The mkdir ensures that only one waiter removes a stale lock.
# It is held for a moment, so a directory that stays for five seconds was left by a killed run.
tries=0 stalled=0
until ln -s $$ "$lock" 2>/dev/null; do
  owner=$(readlink "$lock" || :)
  if [ -n "$owner" ] && { ! is_other_run "$owner" || [ -n "$(find "$lock" -mmin +10)" ]; }; then
    if mkdir "$lock.stale"; then
      [ "$(readlink "$lock")" != "$owner" ] || rm -f "$lock"
      rmdir "$lock.stale" || :
      stalled=0
    elif stalled=$((stalled + 1)) && [ $((stalled % 50)) -eq 0 ]; then
      rmdir "$lock.stale" || :
    fi
  fi 2>/dev/null
  tries=$((tries + 1))
  [ "$tries" -lt 300 ] || die "$lock is held by PID '$owner' (if stale, remove it and $lock.stale)"
  sleep 0.1
done
trap 'rm -f "$seen" "$new" "$lock"' EXIT
trap 'exit 1' HUP INT TERM

# Copies a file without writing through a link that was left at the destination.
copy() {
  rm -f "$2"
  cp -p "$1" "$2"
}

rm -f "$seen"
(
  umask 077
  set -C
  awk '
    { trimmed = $0; gsub(/^[ \t]+|[ \t\r]+$/, "", trimmed) }
    trimmed == ENVIRON["end"] { inside = 0 }
    inside
    trimmed == ENVIRON["begin"] { inside = 1 }' <"$cfg" >"$seen"
)
lines=$(sh "$proxy" lines "$seen") || case $? in
  3) if [ -e "$old" ]; then lines=$(cat "$seen"); else exit 0; fi ;;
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
  copy "$cfg" "$seen"
  copy "$seen" "$new"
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
[ ! -L "$old" ] || rm -f "$old"
mv -f "$seen" "$old"
copy "$new" "$seen"
mv -f "$new" "$cfg"
sh "$proxy" reload && status=0 || status=$?
case $status in
  0) rm -f "$old" ;;
  2) die "wrote $cfg, but the proxy is not running" ;;
  *)
    cmp -s "$seen" "$cfg" ||
      die "the proxy did not load $cfg; not restoring the previous version, because it has been edited"
    copy "$old" "$new"
    mv -f "$new" "$cfg"
    # An earlier run may have written the restored version without reloading it.
    if sh "$proxy" reload || ! $was_pending; then rm -f "$old"; fi
    die "the proxy did not load $cfg; restored the previous version"
    ;;
esac
