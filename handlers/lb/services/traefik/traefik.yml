# Sample static configuration for Traefik 3. gossipd never changes this file.

entryPoints:
  web:
    address: ":80"
    # The services are routed on every default entry point.
    asDefault: true
    # By default, Traefik aborts an upload after 60 seconds.
    transport: { respondingTimeouts: { readTimeout: 1h } }
  # To serve HTTPS, define a certificate resolver and uncomment this entry point:
  # websecure:
  #   address: ":443"
  #   asDefault: true
  #   transport: { respondingTimeouts: { readTimeout: 1h } }
  #   http:
  #     tls:
  #       certResolver: letsencrypt

  # load-routes.sh asks this entry point which routes Traefik has loaded.
  gossipd:
    address: "127.0.0.1:8082"

ping:
  manualRouting: true

providers:
  file:
    directory: /etc/traefik/dynamic
    watch: true
