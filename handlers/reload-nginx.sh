#!/bin/sh
# Reloads nginx, and waits until only workers with the new configuration accept connections.
# "nginx -s reload" only sends a signal, so it also succeeds if nginx then rejects the configuration.
#
# Usage: reload-nginx.sh PID_FILE
#
# Run it as root or as the user of nginx's master process, in the same PID namespace. The script needs
# Linux and no other file. Its exit status is 0 if nginx has reloaded, 2 if nginx is not running or
# cannot be signalled, and 1 for any other failure.
set -eu
pid_file=${1:-}

die() {
  echo "${0##*/}: $1" >&2
  exit "${2:-1}"
}

print_title() {
  tr '\0' ' ' 2>/dev/null <"/proc/$1/cmdline"
}

# Sets master from the PID file, and succeeds if that process is an nginx master. The PID in a stale
# file can belong to any program, which SIGHUP would terminate.
find_master() {
  master=$(cat -- "$pid_file" 2>/dev/null) || return 1
  case $master in '' | *[!0-9]*) return 1 ;; *) ;; esac
  print_title "$master" | grep -q '^nginx: master process'
}

# The master blocks SIGHUP, which is the lowest bit of the mask, while it loads a configuration.
is_loading() {
  grep -qs '^SigBlk:.*[13579bdf]$' "/proc/$master/status"
}

list_children() {
  grep -ls "^PPid:[[:space:]]*$master\$" /proc/[0-9]*/status | cut -d / -f 3 | tr '\n' ' '
}

# Succeeds if there are active workers, and none of them is in the list $1. A new worker alone proves
# nothing, because nginx also replaces a worker that has crashed.
has_replaced_workers() {
  has_new_worker=false
  for child in $(list_children); do
    case $(print_title "$child") in
      'nginx: worker process is shutting down'*) ;;
      'nginx: worker process'*)
        case " $1" in *" $child "*) return 1 ;; *) has_new_worker=true ;; esac
        ;;
      *) ;;
    esac
  done
  $has_new_worker
}

# Sleeps between two checks, and limits the whole reload to about five minutes.
pause() {
  [ $((pauses += 1)) -le 6000 ] || die "nginx is still loading its configuration; check its error log"
  sleep 0.05
}

if [ $# -ne 1 ] || [ -z "$pid_file" ]; then die "expected one argument, the path of nginx's PID file"; fi
[ -d /proc/self ] || die "cannot verify a reload without Linux's /proc"

# The nginx command returns before its master has written the PID file.
pauses=0
until find_master; do
  [ "$pauses" -lt 40 ] ||
    die "$pid_file does not name a running nginx master; start nginx, or check its pid directive" 2
  pause
done

# A reload that is in progress may have read the previous files, so its workers must not count as new.
while is_loading; do pause; done
previous=$(list_children)
kill -s HUP "$master" 2>/dev/null || die "cannot signal nginx (PID $master); run as its user or as root" 2

# nginx reports a rejection only in its log. Give up after four seconds in which it loads nothing.
idle_checks=0
until has_replaced_workers "$previous"; do
  kill -0 "$master" 2>/dev/null || die "nginx exited during the reload; check its error log" 2
  if is_loading; then idle_checks=0; fi
  [ $((idle_checks += 1)) -le 80 ] ||
    die "nginx did not replace its workers after the reload signal; check its error log"
  pause
done
