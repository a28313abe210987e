# An image of your own from the Debian package, for more programs in it or another Debian:
#
#     make package && docker build -t my-martlet -f Tools/Package/Dockerfile .build/package
#
# `podman build` keeps the health check only with `--format docker`.
FROM debian:12-slim
COPY martlet_*_amd64.deb /tmp/
# The configuration may get passwords: only root and a group may read it. The user of an image has group 0.
RUN apt-get update \
    && apt-get install -y --no-install-recommends /tmp/martlet_*_amd64.deb libcurl4 ca-certificates \
    && rm -rf /tmp/*.deb /var/lib/apt/lists/* \
    && install -d -o 1000 -g 0 -m 0775 /data \
    && chgrp 0 /etc/martlet/server.properties
USER 1000
# The file of the package listens on localhost, which nobody outside of a container reaches.
ENV KAFKA_LISTENERS=PLAINTEXT://:9092 KAFKA_LOG_DIRS=/data/logs MARTLET_IMAGE_DEFAULTS=true
EXPOSE 5672 9092 9644 15672
VOLUME /data
WORKDIR /data
STOPSIGNAL SIGTERM
HEALTHCHECK --start-period=60s --interval=10s CMD ["martlet", "cluster", "health", "--node"]
ENTRYPOINT ["martlet"]
CMD ["broker", "/etc/martlet/server.properties"]
