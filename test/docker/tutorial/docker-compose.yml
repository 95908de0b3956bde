# The balancer and the web servers share only the internal network. Docker orders interfaces by network
# name, so each container's first interface and default route are on a network that the other side lacks.

services:
  balancer:
    image: ${BALANCER_IMAGE}
    networks: [front, internal]
    ports: ["127.0.0.1:8093:8000"]
    volumes: ["balancer:/var/lib/gossipd"]
  web1: &web
    image: ${WEB_IMAGE}
    hostname: web1
    networks: { database: {}, internal: { aliases: [web] } }
  web2:
    <<: *web
    hostname: web2

networks:
  front:
  internal:
    internal: true
  database:

volumes:
  balancer:
