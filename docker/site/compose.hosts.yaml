# What differs on several hosts. deploy.sh applies this file on top of compose.yaml, and sets its variables.
# The containers use the host's network, so there is no NAT, and the host's firewall applies to them.

x-on-host: &on-host
  image: ${GOSSIPD_SITE_IMAGE:?run deploy.sh instead}
  pull_policy: never
  network_mode: host
  labels:
    gossipd.release: ${GOSSIPD_SITE_RELEASE}

# Without a token, every user of a host could stop its agents. The second variable is for Serf's clients.
x-rpc-token: &rpc-token
  GOSSIPD_RPC_AUTH: ${GOSSIPD_SITE_RPC_TOKEN:?run deploy.sh instead}
  SERF_RPC_AUTH: ${GOSSIPD_SITE_RPC_TOKEN:?run deploy.sh instead}

services:
  # The balancer's agent has its own ports, so that a host can have both roles.
  balancer:
    <<: *on-host
    networks: !reset []
    ports: !reset []
    hostname: !reset ""
    environment:
      <<: *rpc-token
      GOSSIPD_NODE_NAME: balancer-${GOSSIPD_SITE_ADDRESS}
      GOSSIPD_BIND: ${GOSSIPD_SITE_ADDRESS}:7947
      GOSSIPD_RPC_ADDR: 127.0.0.1:7374
      GOSSIPD_HTTP_ADDR: ${GOSSIPD_SITE_ADDRESS}:7381
      GOSSIPD_RETRY_JOIN: ${GOSSIPD_SITE_SEEDS}
      # A stopping HAProxy finishes its requests, so it gets as long as a server's drain.
      GOSSIPD_STOP_TIMEOUT: ${GOSSIPD_SITE_REQUEST_TIMEOUT:-7s}
      # The hosts keep their addresses, so start.sh need not check the saved ones.
      KEEP_SERVERS: "true"
    stop_grace_period: ${GOSSIPD_SITE_GRACE_PERIOD:-10s}

  web:
    <<: *on-host
    networks: !reset []
    environment:
      <<: *rpc-token
      GOSSIPD_NODE_NAME: web-${GOSSIPD_SITE_ADDRESS}
      GOSSIPD_BIND: ${GOSSIPD_SITE_ADDRESS}:7946
      GOSSIPD_HTTP_ADDR: ${GOSSIPD_SITE_ADDRESS}:7380
      GOSSIPD_RETRY_JOIN: ${GOSSIPD_SITE_SEEDS}
