# Variant of docker-compose.yml that uses s6 and shell event handlers.
# Usage: docker compose -f docker-compose.s6.yml up -d --build --scale web=5

services:
  ha:
    build: &build
      context: .
      dockerfile: s6/ha/Dockerfile
      args:
        GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
    environment:
      GOSSIPD_RETRY_JOIN: web
      GOSSIPD_ENCRYPT_KEY: ${GOSSIPD_ENCRYPT_KEY:-}
    ports:
      - 127.0.0.1:8081:8080
      - 127.0.0.1:1937:1936
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  web:
    build:
      <<: *build
      dockerfile: s6/web/Dockerfile
    scale: 2
    environment:
      GOSSIPD_TAGS: role=web,port=3000
      GOSSIPD_RETRY_JOIN: ha,web
      GOSSIPD_ENCRYPT_KEY: ${GOSSIPD_ENCRYPT_KEY:-}
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
