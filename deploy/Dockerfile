# Builds an image that contains only the static binary. Run this in the root of the repository:
#
#   docker build -f deploy/Dockerfile -t highwater .
#   docker run --rm --name highwater -v highwater:/var/lib/highwater -p 127.0.0.1:7400:7400 -e HIGHWATER_NODE_ID=1 \
#     -e HIGHWATER_LISTEN_GRPC=0.0.0.0:7400 -e HIGHWATER_ADVERTISE_GRPC=127.0.0.1:7400 -e HIGHWATER_INSECURE=true highwater
#   docker exec highwater /highwater cluster init      # once: a new node waits until it belongs to a cluster
#
# A listener on the loopback address cannot be reached from outside the container, so the node has to listen
# on all addresses. Without TLS and authentication, this requires HIGHWATER_INSECURE: publish the port only
# where everybody who can connect may do everything. highwater.toml documents all settings; here, each is an
# environment variable. compose.yaml runs three nodes.

FROM rust:1.95.0-alpine AS build
# The C compiler is for zstd.
RUN apk add --no-cache build-base
# This image has the toolchain version from rust-toolchain.toml, without the components that only developers
# need.
ENV RUSTUP_TOOLCHAIN=1.95.0
WORKDIR /src
COPY . .
# On Alpine, the binary is linked statically with musl. Symbols are kept for backtraces.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked -p highwater \
    && install -D -m 755 target/dist/highwater /image/highwater \
    && strip --strip-debug /image/highwater \
    && install -d -m 700 /image/var/lib/highwater \
    # For HTTPS requests to an identity provider.
    && install -D -m 644 /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ca-certificates.crt

# deploy/release builds this stage alone, from a packaged binary.
FROM scratch
COPY --from=build --chown=65532:65532 /image /
USER 65532:65532
ENV HIGHWATER_DATA_DIR=/var/lib/highwater
VOLUME /var/lib/highwater
# Ports for gRPC, for other nodes, for HTTP, and for Kafka and RabbitMQ clients, if the node serves them.
EXPOSE 7400 7401 7402 9092 5672 15672
# A node that is recovering a long journal is alive but not ready yet, hence the start period.
HEALTHCHECK --interval=5s --timeout=6s --start-period=60s --retries=3 CMD ["/highwater", "health"]
ENTRYPOINT ["/highwater"]
CMD ["serve"]
