# Two HAProxy instances in front of three nginx servers. gossipd manages the virtual IP, without
# keepalived. See README.md.

x-gossip: &gossip
  GOSSIPD_RETRY_JOIN: balancer1,balancer2
  # This default key is public. Generate your own with `gossipd keygen` and set it in .env.
  GOSSIPD_ENCRYPT_KEY: ${GOSSIPD_ENCRYPT_KEY:-wy7HUXaDDExLuRIo0ZO8OxctAZ8Nr9YEKqhnt4Gr3A0=}

x-balancer: &balancer
  build:
    context: .
    dockerfile: elected/Dockerfile
    args:
      GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
  environment: *gossip
  cap_drop: [ALL]
  # NET_ADMIN assigns the virtual IP and NET_RAW lets arping announce it. The others let HAProxy
  # drop root privileges.
  cap_add: [NET_ADMIN, NET_RAW, SETUID, SETGID, KILL]
  networks: [front]
  restart: on-failure

x-web: &web
  build:
    context: .
    dockerfile: web/Dockerfile
    args:
      GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
  environment: *gossip
  cap_drop: [ALL]
  networks: [front]
  restart: on-failure

services:
  balancer1:
    <<: *balancer
    hostname: balancer1

  balancer2:
    <<: *balancer
    hostname: balancer2

  nginx1:
    <<: *web
    hostname: nginx1

  nginx2:
    <<: *web
    hostname: nginx2

  nginx3:
    <<: *web
    hostname: nginx3

networks:
  front:
    ipam:
      config:
        - subnet: 172.31.72.0/24
          # Docker allocates addresses from this range, which excludes the virtual IP.
          ip_range: 172.31.72.128/25
