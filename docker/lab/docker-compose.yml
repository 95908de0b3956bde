# HAProxy in front of any number of identical web servers.
# Usage: docker compose up -d --build --scale web=5

services:
  ha:
    build: &build
      context: .
      dockerfile: ha/Dockerfile
      args:
        GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
    environment:
      GOSSIPD_RETRY_JOIN: web
      GOSSIPD_ENCRYPT_KEY: ${GOSSIPD_ENCRYPT_KEY:-}
    ports:
      - 127.0.0.1:8080:8080
      - 127.0.0.1:1936:1936
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  web: &server
    build:
      <<: *build
      dockerfile: web/Dockerfile
    scale: 2
    environment: &member
      GOSSIPD_TAGS: role=web
      # A service name resolves to all of its containers, and any of them can act as a seed.
      GOSSIPD_RETRY_JOIN: ha,web
      GOSSIPD_CHECK_HTTP: 3000/
      GOSSIPD_CHECK_FAIL_OPEN: "true"
      GOSSIPD_RESTART: on-failure
      GOSSIPD_ENCRYPT_KEY: ${GOSSIPD_ENCRYPT_KEY:-}
      # Each agent serves DNS records for the cluster members.
      GOSSIPD_DNS_ADDR: 53
      COUNTER: http://counter.gossipd:3000/
    # Docker forwards the names that it cannot resolve to the local agent. Add a second server to
    # resolve Internet names.
    dns: [127.0.0.1]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # The web servers find this service through DNS, without a load balancer.
  counter:
    <<: *server
    environment:
      <<: *member
      GOSSIPD_TAGS: role=counter
