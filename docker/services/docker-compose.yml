# HAProxy routes each host name to the containers with the matching tags. The balancer's
# configuration names none of the services.

services:
  balancer:
    build:
      context: balancer
      args: &image
        GOSSIPD_IMAGE: ${GOSSIPD_IMAGE:-gossipd}
    environment:
      GOSSIPD_ENCRYPT_KEY: &key ${GOSSIPD_ENCRYPT_KEY:-}
    ports:
      - 127.0.0.1:8091:80
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  api: &application
    # The web server of the lab example, which responds with its host name.
    build:
      context: ../lab
      dockerfile: web/Dockerfile
      args: *image
    environment: &member
      GOSSIPD_TAGS: public=true,role=api
      GOSSIPD_RETRY_JOIN: balancer
      GOSSIPD_CHECK_HTTP: 3000/
      GOSSIPD_CHECK_FAIL_OPEN: "true"
      GOSSIPD_ENCRYPT_KEY: *key
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  shop:
    <<: *application
    environment:
      <<: *member
      GOSSIPD_TAGS: public=true,role=shop,host=www.localhost
