#!/bin/sh
# Patroni callback that publishes this node's database role in the tags `role` and `role_epoch`.
#
# Usage: role.sh ACTION ROLE CLUSTER
#
# The retry loops need no timeout, because Patroni kills a running callback when it starts a new
# one.
set -eu

run_sql() {
  psql -XAtq -d postgres "$@" 2> /dev/null
}

update_tags() {
  until gossipd tags "$@"; do sleep 0.2; done
}

# Patroni runs the callback as soon as it has requested the promotion. Wait until PostgreSQL accepts
# writes.
wait_for_promotion='DO $$ BEGIN WHILE pg_is_in_recovery() LOOP PERFORM pg_sleep(0.01); END LOOP; END $$'
# Each promotion starts a new timeline. If two nodes claim to be primary, the higher timeline wins.
select_timeline="SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int"

case $2 in
  master | primary)
    until epoch=$(run_sql -c "$wait_for_promotion" -c "$select_timeline"); do sleep 0.05; done
    update_tags -set role=primary -set "role_epoch=$epoch"
    ;;
  replica)
    until run_sql -c "SELECT 1" > /dev/null; do sleep 0.1; done
    update_tags -set role=replica -delete role_epoch
    ;;
  *)
    update_tags -delete role -delete role_epoch
    ;;
esac
