# etcd, which Patroni uses for leader election.
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends etcd-server etcd-client && rm -rf /var/lib/apt/lists/*
RUN install -d -o etcd -g etcd -m 700 /var/lib/etcd/data
USER etcd
VOLUME /var/lib/etcd/data
EXPOSE 2379 2380
CMD ["etcd"]
