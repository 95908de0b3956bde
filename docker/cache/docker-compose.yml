# A troubleshooting exercise: four cache nodes behind HAProxy. Each node has one common
# misconfiguration, so all requests initially fail with 503.

services:
  balancer:
    build:
      context: balancer
      args: &image
        GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
    environment:
      GOSSIPD_NODE_NAME: balancer
      GOSSIPD_RETRY_JOIN: &seeds balancer,cache1
      GOSSIPD_ENCRYPT_KEY: &key ${GOSSIPD_ENCRYPT_KEY:-}
    ports:
      - 127.0.0.1:8090:8080
      - 127.0.0.1:8405:8405
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Deliberate error: the executable is in /opt/cache/bin, not /opt/cache/sbin.
  cache1:
    build: &node
      context: node
      args: *image
    command: /opt/cache/sbin/cache_server --config /opt/cache/config/node1.yaml --node-id node1 --data-dir /var/lib/cache/data
    environment:
      GOSSIPD_NODE_NAME: cache1
      GOSSIPD_RETRY_JOIN: *seeds
      GOSSIPD_ENCRYPT_KEY: *key
      GOSSIPD_TAGS: role=cache,port=8081
      GOSSIPD_CHECK_TCP: 8081
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Deliberate error: the config file is /opt/cache/config/node2.yaml.
  cache2:
    build: *node
    command: /opt/cache/bin/cache_server --config /opt/cache/config/cache_config.yaml --node-id node2 --data-dir /var/lib/cache/data
    environment:
      GOSSIPD_NODE_NAME: cache2
      GOSSIPD_RETRY_JOIN: *seeds
      GOSSIPD_ENCRYPT_KEY: *key
      GOSSIPD_TAGS: role=cache,port=8082
      GOSSIPD_CHECK_TCP: 8082
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Deliberate error: neither the data directory nor the WAL directory in node3.yaml exists.
  cache3:
    build: *node
    command: /opt/cache/bin/cache_server --config /opt/cache/config/node3.yaml --node-id node3 --data-dir /var/lib/cache/node3/data
    environment:
      GOSSIPD_NODE_NAME: cache3
      GOSSIPD_RETRY_JOIN: *seeds
      GOSSIPD_ENCRYPT_KEY: *key
      GOSSIPD_TAGS: role=cache,port=8083
      GOSSIPD_CHECK_TCP: 8083
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Deliberate error: node4.yaml sets the port to 9084, not 8084.
  cache4:
    build: *node
    command: /opt/cache/bin/cache_server --config /opt/cache/config/node4.yaml --node-id node4 --data-dir /var/lib/cache/data
    environment:
      GOSSIPD_NODE_NAME: cache4
      GOSSIPD_RETRY_JOIN: *seeds
      GOSSIPD_ENCRYPT_KEY: *key
      GOSSIPD_TAGS: role=cache,port=8084
      GOSSIPD_CHECK_TCP: 8084
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
