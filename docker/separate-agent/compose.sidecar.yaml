# One server with an unchanged image. Start this file under another project name (-p) for each further one.
services:
  # This container owns the address. If the application did, its restart would leave the agent without a network.
  net:
    image: gossipd
    # "docker compose restart" stops this container first, so it drains the server before the address disappears.
    entrypoint: [sh, -c, "trap 'gossipd drain; exit 0' TERM; sleep infinity & wait"]
    init: true
    healthcheck: { disable: true }
    networks:
      # The balancer's seeds include this name.
      default: { aliases: [web] }
    stop_grace_period: 20s
    restart: always

  app:
    image: ${APP_IMAGE:?name the image of your application}
    network_mode: service:net
    stop_grace_period: 20s
    restart: always

  agent:
    image: gossipd
    network_mode: service:net
    # Compose stops the agent first, so the server is drained while the application still responds.
    depends_on: [app]
    environment:
      GOSSIPD_ENCRYPT_KEY: ${GOSSIPD_ENCRYPT_KEY:?put a key from "gossipd keygen" in .env}
      GOSSIPD_RETRY_JOIN: balancer,web
      GOSSIPD_TAGS: role=web,port=8080
      GOSSIPD_CHECK_HTTP: 8080/health
      GOSSIPD_CHECK_FAIL_OPEN: "true"
    stop_grace_period: 20s
    restart: always

networks:
  # The network of compose.yaml.
  default: { name: "${CLUSTER_NETWORK:-separate-agent_default}", external: true }
