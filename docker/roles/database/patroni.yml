# Settings shared by all database nodes. Names, addresses and passwords come from the PATRONI_*
# environment variables.
scope: images

# A primary's failure is detected when its etcd lease expires (ttl), and a primary that cannot renew
# the lease steps down. These values deliberately violate ttl >= loop_wait + 2 * retry_timeout: the
# old primary may overlap with the new one for two seconds, but it cannot acknowledge commits
# without its synchronous standby. Follow the rule if you disable synchronous_mode, or if your disks
# or network can stall for seconds. With retry_timeout: 1, no node would ever acquire the lease.
bootstrap:
  dcs:
    ttl: 3
    loop_wait: 1
    retry_timeout: 2
    maximum_lag_on_failover: 1048576
    # Commits wait for the synchronous standby, and only that standby can be promoted. If it is
    # lost, the primary continues alone once etcd has recorded that the standby is no longer
    # eligible.
    synchronous_mode: true
    # During an etcd outage, the primary keeps its role as long as all other nodes confirm it.
    failsafe_mode: true
    postgresql:
      # The old primary may have unacknowledged commits. Rewind it instead of taking a new base
      # backup.
      use_pg_rewind: true
      parameters:
        wal_level: replica
        wal_log_hints: "on"
        wal_keep_size: 128MB
        max_wal_size: 256MB
        # Detect a standby that disappears without closing its connection.
        wal_sender_timeout: 5s
        max_connections: 100
        shared_buffers: 64MB
        # Acknowledged commits are immediately visible on the standby.
        synchronous_commit: remote_apply
  initdb:
    - encoding: UTF8
    - locale: C.UTF-8
    - data-checksums
  post_init: /etc/patroni/create-images.sh

# Containers have no watchdog device. A hung primary is fenced by synchronous replication, which
# blocks its commits, and by HAProxy, which routes to the primary with the newest timeline.
watchdog:
  mode: "off"
  safety_margin: 0

restapi:
  listen: 0.0.0.0:8008

postgresql:
  listen: 0.0.0.0:5432
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /var/lib/postgresql/data/images
  use_unix_socket: true
  basebackup:
    checkpoint: fast
  parameters:
    unix_socket_directories: /var/run/postgresql
  pg_hba:
    - local all postgres peer
    - host replication replicator all scram-sha-256
    - host all all all scram-sha-256
  # on_stop is omitted on purpose. During a switchover, the stopped primary stays in the pool until
  # its successor is added, so HAProxy retries and new clients wait instead of being refused.
  callbacks:
    on_start: /etc/patroni/role.sh
    on_role_change: /etc/patroni/role.sh
