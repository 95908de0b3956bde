# HAProxy on port 8000, in front of the application in web/. Each container runs "gossipd agent".
x-cluster: &cluster
  GOSSIPD_ENCRYPT_KEY: ${GOSSIPD_ENCRYPT_KEY:?put a key from "gossipd keygen" in .env}
  # The seeds. A service's name resolves to all of its containers.
  GOSSIPD_RETRY_JOIN: balancer,web

services:
  balancer:
    build: balancer
    # The member's name, which must outlast the container.
    hostname: balancer
    environment: *cluster
    ports: ["8000:8000"]
    stop_grace_period: 20s
    restart: unless-stopped

  web:
    build:
      context: web
      # Dockerfile has the entry script, and supervisord.Dockerfile has supervisord.
      dockerfile: ${WEB_DOCKERFILE:-Dockerfile}
    scale: 2
    environment: *cluster
    # The drain, the leave and the application's stop run in sequence.
    stop_grace_period: 20s
    restart: unless-stopped
