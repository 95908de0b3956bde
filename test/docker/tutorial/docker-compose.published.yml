# The containers share no network, as if they were on different hosts. They reach each other only
# through ports that are published at HOST_IP. As in the networks guide, a gossip port is the same
# inside and outside, whereas the application is published on another port than its own.

services:
  balancer:
    image: ${BALANCER_IMAGE}
    networks: [front]
    environment:
      GOSSIPD_BIND: 0.0.0.0:17946
      GOSSIPD_ADVERTISE: ${HOST_IP}:17946
      KEEP_SERVERS: "true"
    ports:
      - 127.0.0.1:8093:8000
      - ${HOST_IP}:17946:17946
      - ${HOST_IP}:17946:17946/udp
  web1:
    image: ${WEB_IMAGE}
    hostname: web1
    networks: [back]
    environment:
      GOSSIPD_BIND: 0.0.0.0:17947
      GOSSIPD_ADVERTISE: ${HOST_IP}:17947
      GOSSIPD_RETRY_JOIN: ${HOST_IP}:17946
      GOSSIPD_TAGS: role=web,port=18081
    ports:
      - ${HOST_IP}:18081:8080
      - ${HOST_IP}:17947:17947
      - ${HOST_IP}:17947:17947/udp

networks:
  front:
  back:
