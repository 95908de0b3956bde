# One network, on which the web servers share the name "web", as the tutorial describes.

services:
  balancer:
    image: ${BALANCER_IMAGE}
  web:
    image: ${WEB_IMAGE}
