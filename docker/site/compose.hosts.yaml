# What differs on several hosts. deploy.sh applies this file on top of compose.yaml, and sets its variables.
# The containers use the host's network, so there is no NAT, and the host's firewall applies to them.

x-on-host: &on-host
  image: ${RELEASE_IMAGE:?run deploy.sh instead}
  pull_policy: never
  network_mode: host
  labels:
    gossipd.release: ${RELEASE}

services:
  # The balancer's agent has its own ports, so that a host can have both roles.
  balancer:
    <<: *on-host
    networks: !reset []
    ports: !reset []
    hostname: !reset ""
    environment:
      GOSSIPD_NODE_NAME: balancer-${HOST_ADDRESS}
      GOSSIPD_BIND: ${HOST_ADDRESS}:7947
      GOSSIPD_RPC_ADDR: 127.0.0.1:7374
      GOSSIPD_HTTP_ADDR: ${HOST_ADDRESS}:7381
      GOSSIPD_RETRY_JOIN: ${SEEDS}
      # A stopping HAProxy finishes its requests, so it gets as long as a server's drain.
      GOSSIPD_STOP_TIMEOUT: ${REQUEST_TIMEOUT}
    stop_grace_period: ${GRACE_PERIOD:-10s}

  web:
    <<: *on-host
    networks: !reset []
    environment:
      GOSSIPD_NODE_NAME: web-${HOST_ADDRESS}
      GOSSIPD_BIND: ${HOST_ADDRESS}:7946
      GOSSIPD_HTTP_ADDR: ${HOST_ADDRESS}:7380
      GOSSIPD_RETRY_JOIN: ${SEEDS}
