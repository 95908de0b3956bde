# A pool of web servers that scales with load.
# Usage: docker compose up -d --build

services:
  balancer:
    build: &build
      context: .
      dockerfile: balancer/Dockerfile
      args:
        GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
    environment:
      GOSSIPD_NODE_NAME: balancer
      GOSSIPD_RETRY_JOIN: controller
      # Reduce memory use by collecting garbage more often.
      GOSSIPD_NODE_OPTIONS: --max-semi-space-size=1
      GOSSIPD_ENCRYPT_KEY: &key ${GOSSIPD_ENCRYPT_KEY:-}
    ports:
      - 127.0.0.1:8088:8088
      - 127.0.0.1:8406:8406
    cap_drop: [ALL]
    security_opt: &privileges ["no-new-privileges:true"]
    restart: unless-stopped

  controller:
    build:
      <<: *build
      dockerfile: controller/Dockerfile
    environment:
      GOSSIPD_ENCRYPT_KEY: *key
      NODE_OPTIONS: --max-semi-space-size=1
    volumes:
      - ${AUTOSCALE_CONFIG:-./autoscale.json}:/etc/autoscale/autoscale.json:ro
      # Write access to the Docker socket is equivalent to root on the host, so this container
      # publishes only read-only pages.
      - ${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
    ports:
      - 127.0.0.1:8000:8000
    # Run as root, which owns the Docker socket, but drop all capabilities.
    user: "0"
    cap_drop: [ALL]
    security_opt: *privileges
    read_only: true
    restart: unless-stopped

  prometheus:
    build:
      context: .
      dockerfile: prometheus/Dockerfile
    environment:
      # Reduce memory use by collecting garbage more often.
      GOGC: "50"
    ports:
      - 127.0.0.1:9090:9090
    cap_drop: [ALL]
    security_opt: *privileges
    restart: unless-stopped

  # Only builds the web image and exits. The controller starts the web containers.
  web-image:
    build:
      <<: *build
      dockerfile: web/Dockerfile
    image: gossipd-autoscale-web
    command: ["true"]
