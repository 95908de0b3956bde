#!/bin/sh
# Patroni callback that publishes this node's database role in the tags `role` and `role_epoch`.
#
# Usage: role.sh ACTION ROLE CLUSTER
#
# The retry loops need no timeout, because Patroni kills a running callback when it starts a new
# one.
set -eu

ask() {
  psql -XAtq -d postgres "$@" 2> /dev/null
}

tell() {
  until gossipd tags "$@"; do sleep 0.2; done
}

# Patroni runs the callback as soon as it has requested the promotion. Wait until PostgreSQL accepts
# writes.
promoted='DO $$ BEGIN WHILE pg_is_in_recovery() LOOP PERFORM pg_sleep(0.01); END LOOP; END $$'
# Each promotion starts a new timeline. If two nodes claim to be primary, the higher timeline wins.
timeline="SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int"

case $2 in
  master | primary)
    until epoch=$(ask -c "$promoted" -c "$timeline"); do sleep 0.05; done
    tell -set role=primary -set "role_epoch=$epoch"
    ;;
  replica)
    until ask -c "SELECT 1" > /dev/null; do sleep 0.1; done
    tell -set role=replica -delete role_epoch
    ;;
  *)
    tell -delete role -delete role_epoch
    ;;
esac
