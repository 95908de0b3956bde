# The nonroot variant of the Node.js image: glibc and Node.js, but no shell.
FROM node:26-bookworm-slim AS node

FROM debian:trixie-slim AS system
COPY --from=node /usr/local/bin/node /system/nodejs/bin/node
RUN apt-get update && apt-get install -y --no-install-recommends libatomic1
RUN ldd /system/nodejs/bin/node | grep -o '/[^ ]*' | xargs cp --parents -t /system \
    && install -d -o 65532 -g 65532 /system/home/nonroot

FROM scratch
COPY --from=system /system /
USER 65532
WORKDIR /home/nonroot
ENTRYPOINT ["/nodejs/bin/node"]
