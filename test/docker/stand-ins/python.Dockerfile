FROM debian:trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends python3
CMD ["python3"]
