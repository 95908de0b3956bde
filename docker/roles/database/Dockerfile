# PostgreSQL managed by Patroni, which is supervised by `gossipd run`.
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM debian:bookworm-slim
# Patroni initializes the database cluster, so prevent the Debian package from creating one.
RUN mkdir -p /etc/postgresql-common \
    && echo "create_main_cluster = false" > /etc/postgresql-common/createcluster.conf \
    && apt-get update \
    && apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-confold \
       postgresql-15 patroni python3-etcd curl \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
COPY run-patroni patroni.yml role.sh create-images.sh /etc/patroni/
USER postgres
ENV PATRONICTL_CONFIG_FILE=/etc/patroni/patroni.yml PATH=/usr/lib/postgresql/15/bin:$PATH
VOLUME /var/lib/postgresql/data
EXPOSE 5432 8008 7946/tcp 7946/udp
ENTRYPOINT ["gossipd", "run", "--", "/etc/patroni/run-patroni", "/etc/patroni/patroni.yml"]
