# An image upload service on PostgreSQL with automatic failover.
#
# Set these variables in .env before exposing the stack:
#   GOSSIP_KEY (docker run --rm gossipd keygen), POSTGRES_PASSWORD, REPLICATION_PASSWORD, IMAGES_PASSWORD

x-gossip: &gossip
  # This default key is public. Use it only for testing.
  GOSSIPD_ENCRYPT_KEY: ${GOSSIP_KEY:-Z29zc2lwZCBkZW1vIGtleSwgbm90IGEgc2VjcmV0ISE=}
  GOSSIPD_RETRY_JOIN: balancer,db1,db2

x-etcd: &etcd
  build: etcd
  restart: unless-stopped

x-etcd-settings: &etcd-settings
  ETCD_DATA_DIR: /var/lib/etcd/data
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
  ETCD_INITIAL_CLUSTER_TOKEN: roles
  ETCD_LOGGER: zap
  ETCD_LOG_LEVEL: error
  ETCD_AUTO_COMPACTION_RETENTION: 1h

x-database: &database
  build:
    context: database
    args:
      GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
  restart: unless-stopped
  depends_on: [etcd1, etcd2, etcd3]

x-database-settings: &database-settings
  <<: *gossip
  # Checks only that Patroni is running. The `role` tag carries PostgreSQL's role.
  GOSSIPD_CHECK_HTTP: http://127.0.0.1:8008/liveness
  # Keep the drain short, because Patroni performs its own handover when it stops.
  GOSSIPD_DRAIN_TIMEOUT: 500ms
  PATRONI_ETCD3_HOSTS: "'etcd1:2379','etcd2:2379','etcd3:2379'"
  PATRONI_SUPERUSER_USERNAME: postgres
  PATRONI_SUPERUSER_PASSWORD: ${POSTGRES_PASSWORD:-demo-superuser}
  PATRONI_REPLICATION_USERNAME: replicator
  PATRONI_REPLICATION_PASSWORD: ${REPLICATION_PASSWORD:-demo-replication}
  PATRONI_RESTAPI_USERNAME: patroni
  PATRONI_RESTAPI_PASSWORD: ${REPLICATION_PASSWORD:-demo-replication}
  PATRONI_REWIND_USERNAME: rewinder
  PATRONI_REWIND_PASSWORD: ${REPLICATION_PASSWORD:-demo-replication}
  IMAGES_PASSWORD: ${IMAGES_PASSWORD:-demo-images}

services:
  etcd1:
    <<: *etcd
    volumes: [etcd1:/var/lib/etcd/data]
    environment:
      <<: *etcd-settings
      ETCD_NAME: etcd1
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd1:2380
  etcd2:
    <<: *etcd
    volumes: [etcd2:/var/lib/etcd/data]
    environment:
      <<: *etcd-settings
      ETCD_NAME: etcd2
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd2:2380
  etcd3:
    <<: *etcd
    volumes: [etcd3:/var/lib/etcd/data]
    environment:
      <<: *etcd-settings
      ETCD_NAME: etcd3
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd3:2380

  db1:
    <<: *database
    hostname: db1
    volumes: [db1:/var/lib/postgresql/data]
    environment:
      <<: *database-settings
      PATRONI_NAME: db1
  db2:
    <<: *database
    hostname: db2
    volumes: [db2:/var/lib/postgresql/data]
    environment:
      <<: *database-settings
      PATRONI_NAME: db2

  balancer:
    build:
      context: balancer
      args:
        GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
    restart: unless-stopped
    hostname: balancer
    environment:
      <<: *gossip
      GOSSIPD_CHECK_TCP: "8404"
    ports:
      - 127.0.0.1:3000:3000
      - 127.0.0.1:5000:5000
      - 127.0.0.1:5001:5001
      - 127.0.0.1:8404:8404

  web:
    build:
      context: web
      args:
        GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
    restart: unless-stopped
    depends_on: [balancer]
    deploy:
      replicas: 2
    environment:
      <<: *gossip
      GOSSIPD_TAGS: role=web
      GOSSIPD_CHECK_HTTP: http://127.0.0.1:3000/health
      GOSSIPD_CHECK_FAIL_OPEN: "true"
      WRITE_URL: postgres://images:${IMAGES_PASSWORD:-demo-images}@balancer:5000/images
      READ_URL: postgres://images:${IMAGES_PASSWORD:-demo-images}@balancer:5001/images

volumes:
  etcd1:
  etcd2:
  etcd3:
  db1:
  db2:
