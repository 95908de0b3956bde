# A pool of web servers that grows and shrinks with its load: docker compose up -d --build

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
      # Collects garbage earlier, for less memory.
      NODE_OPTIONS: --max-semi-space-size=1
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
      # A program that may write here is root on the host: nothing else of this container is reached from outside
      # but pages to read.
      - ${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
    ports:
      - 127.0.0.1:8000:8000
    # The socket's owner, and nothing that root may do beyond that.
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
      # Collects garbage earlier, for less memory.
      GOGC: "50"
    ports:
      - 127.0.0.1:9090:9090
    cap_drop: [ALL]
    security_opt: *privileges
    restart: unless-stopped

  # Builds the image of the pool and ends at once: the containers are the controller's.
  web-image:
    build:
      <<: *build
      dockerfile: web/Dockerfile
    image: gossipd-autoscale-web
    command: ["true"]
