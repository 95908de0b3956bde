# The official HAProxy image, unmodified, with the gossipd agent in a second container. The two
# share only the volumes for the configuration file and the sockets.

services:
  haproxy:
    image: &haproxy ${HAPROXY_IMAGE:-haproxy:lts}
    command: [haproxy, -S, /run/haproxy/master.sock, -f, /etc/haproxy/haproxy.cfg]
    # Docker fills the volumes from the agent's image, so that container must be created first.
    depends_on: [agent]
    volumes:
      - config:/etc/haproxy:ro
      - sockets:/run/haproxy
    ports:
      - 127.0.0.1:8092:80
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  agent:
    build:
      context: agent
      args:
        GOSSIPD_IMAGE: &gossipd ${GOSSIPD_IMAGE:-gossipd}
        HAPROXY_IMAGE: *haproxy
    environment:
      GOSSIPD_ENCRYPT_KEY: &key ${GOSSIPD_ENCRYPT_KEY:-}
    volumes:
      - config:/etc/haproxy
      - sockets:/run/haproxy
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  web:
    # The web server of the lab example, which responds with its host name.
    build:
      context: ../lab
      dockerfile: web/Dockerfile
      args:
        GOSSIPD_IMAGE: *gossipd
    environment:
      GOSSIPD_TAGS: role=web
      GOSSIPD_RETRY_JOIN: agent
      GOSSIPD_CHECK_HTTP: 3000/
      GOSSIPD_CHECK_FAIL_OPEN: "true"
      GOSSIPD_ENCRYPT_KEY: *key
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  config:
  sockets:
