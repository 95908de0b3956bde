# The containers share no network, as if they were on different hosts. They reach each other only
# through ports that are published at HOST_IP, none of which equals the container's own port.

services:
  balancer:
    image: ${BALANCER_IMAGE}
    networks: [front]
    environment:
      GOSSIPD_ADVERTISE: ${HOST_IP}:17946
    ports:
      - 127.0.0.1:8093:8000
      - ${HOST_IP}:17946:7946
      - ${HOST_IP}:17946:7946/udp
  web1:
    image: ${WEB_IMAGE}
    hostname: web1
    networks: [back]
    environment:
      GOSSIPD_ADVERTISE: ${HOST_IP}:17947
      GOSSIPD_RETRY_JOIN: ${HOST_IP}:17946
      GOSSIPD_TAGS: role=web,port=18081
    ports:
      - ${HOST_IP}:18081:8080
      - ${HOST_IP}:17947:7946
      - ${HOST_IP}:17947:7946/udp

networks:
  front:
  back:
