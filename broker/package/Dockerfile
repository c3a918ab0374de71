# Builds the same image as image.py, without a local Rust toolchain. From the repository root:
#
#   docker build -t weir -f broker/package/Dockerfile .
#   docker build -t weir-testcontainers --target testcontainers -f broker/package/Dockerfile .
#
# The build needs 12 GB of memory.
FROM rust:1.100-slim-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends busybox-static ca-certificates libgssapi-krb5-2 python3 tzdata
WORKDIR /source
COPY . .
RUN cargo build --locked --profile dist -p weir-broker --features sql
RUN python3 broker/package/image.py --files-only target/dist/weir /files.tar \
    && mkdir /image && tar -xf /files.tar -C /image
# The variant's layer omits the binary and libraries, which it inherits.
RUN python3 broker/package/image.py --files-only --testcontainers target/dist/weir /files.tar \
    && mkdir /variant \
    && tar -xf /files.tar -C /variant --exclude usr/bin/weir bin etc usr/bin usr/share/doc usr/share/common-licenses \
    && mv /variant/etc/confluent /confluent

FROM scratch AS weir
COPY --from=build /image/ /
COPY --from=build --chown=1000:1000 /image/var/lib/weir/ /var/lib/weir/
COPY --from=build --chown=1000:1000 /image/var/lib/kafka/ /var/lib/kafka/
COPY --from=build --chown=1000:1000 /image/bitnami/ /bitnami/
USER 1000
WORKDIR /var/lib/weir
ENV PATH=/usr/bin \
    WEIR_DEFAULTS=/usr/share/weir/defaults.properties \
    WEIR_CONFIG=/etc/weir/server.properties \
    WEIR_KAFKA_ENV=true \
    KRB5RCACHEDIR=/dev/shm
EXPOSE 9092 9644
VOLUME /var/lib/weir
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=6s --start-period=60s --retries=6 \
    CMD ["weir", "cluster", "health", "--ready"]
ENTRYPOINT ["weir"]
CMD ["serve"]

FROM weir AS testcontainers
COPY --from=build --chown=1000:1000 /confluent/ /etc/confluent/
COPY --from=build /variant/ /
WORKDIR /tmp
ENTRYPOINT []
CMD ["/etc/kafka/docker/run"]

# The last stage is the default target.
FROM weir
