# HAProxy on port 8000, in front of the application in web/. To start the site and deploy, see the
# production checklist: gossipd path docs/production.md

# These are upper limits, which fit requests of 30 s and a shutdown of 10 s. If in doubt, double all three.
x-timeouts:
  # The longest request + 5 s. Count a streamed download twice. Also raise "timeout server" in haproxy.cfg.
  GOSSIPD_DRAIN_TIMEOUT: &drain-timeout 35s
  # The time that the application needs to shut down + 5 s.
  GOSSIPD_STOP_TIMEOUT: &stop-timeout 15s
  # The sum of the other two + 5 s.
  stop_grace_period: &grace-period 55s

x-cluster: &cluster
  GOSSIPD_ENCRYPT_KEY: ${GOSSIPD_ENCRYPT_KEY:?put a key from "gossipd keygen" in .env}
  GOSSIPD_REMOTE_CONTROL: none
  # The metrics and the status page.
  GOSSIPD_HTTP_ADDR: 0.0.0.0:7380
  # The status page's password, if .env has one. As a bearer token it also allows writes, so do not reuse the key.
  GOSSIPD_HTTP_TOKEN: ${GOSSIPD_HTTP_TOKEN:-}

# This limits each container's log to 50 MB. It overrides the daemon's log driver: to keep that, delete the services' "logging" lines.
x-logging: &logging
  driver: json-file
  options: { max-size: 10m, max-file: "5" }

services:
  # The balancer has a short stop timeout, because the site is down while its only balancer waits for
  # long requests. On several hosts, compose.hosts.yaml gives it the time to finish them.
  balancer:
    build: balancer
    # The member's name. If it changed with the container, every later stop would warn about the former one.
    hostname: balancer
    environment:
      <<: *cluster
      # The seeds. On several hosts, deploy.sh replaces them for both services.
      GOSSIPD_RETRY_JOIN: web
      GOSSIPD_STOP_TIMEOUT: 7s
    ports: ["8000:8000"]
    volumes: ["balancer:/var/lib/gossipd"]
    logging: *logging
    restart: unless-stopped

  # Replicas are named after their container IDs, so set no hostname, container_name or published port.
  web:
    build: web
    # deploy.sh ends with this many replicas. On several hosts, each host has one.
    scale: 2
    environment:
      <<: *cluster
      GOSSIPD_RETRY_JOIN: balancer,web
      GOSSIPD_DRAIN_TIMEOUT: *drain-timeout
      GOSSIPD_STOP_TIMEOUT: *stop-timeout
    stop_grace_period: *grace-period
    # The application's needs, plus 0.05 cores and 128 MiB for the agent.
    cpus: 1
    mem_limit: 512m
    logging: *logging
    restart: unless-stopped

volumes:
  balancer:
