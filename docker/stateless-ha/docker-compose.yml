# Two HAProxy instances in front of three nginx servers. keepalived manages the virtual IP. See
# README.md.

x-gossip: &gossip
  GOSSIPD_RETRY_JOIN: balancer1,balancer2
  # This default key is public. Generate your own with `gossipd keygen` and set it in .env.
  GOSSIPD_ENCRYPT_KEY: ${GOSSIPD_ENCRYPT_KEY:-wy7HUXaDDExLuRIo0ZO8OxctAZ8Nr9YEKqhnt4Gr3A0=}

x-balancer: &balancer
  build:
    context: .
    dockerfile: balancer/Dockerfile
    args:
      GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
  cap_drop: [ALL]
  # NET_ADMIN assigns the virtual IP; NET_RAW and NET_BROADCAST are for VRRP. The others let HAProxy
  # drop root privileges.
  cap_add: [NET_ADMIN, NET_RAW, NET_BROADCAST, SETUID, SETGID, KILL]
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
    environment:
      <<: *gossip
      OWN: 172.31.71.11
      PEER: 172.31.71.12
      VIRTUAL: 172.31.71.100/24
    networks:
      front:
        ipv4_address: 172.31.71.11

  balancer2:
    <<: *balancer
    hostname: balancer2
    environment:
      <<: *gossip
      OWN: 172.31.71.12
      PEER: 172.31.71.11
      VIRTUAL: 172.31.71.100/24
    networks:
      front:
        ipv4_address: 172.31.71.12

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
        - subnet: 172.31.71.0/24
          # Docker allocates addresses from this range, which excludes the balancers and the virtual
          # IP.
          ip_range: 172.31.71.128/25
