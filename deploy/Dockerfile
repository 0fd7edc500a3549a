# Builds an image that contains only the static binary. Run this in the root of the repository, with BuildKit:
#
#   docker build -f deploy/Dockerfile -t highwater .
#   docker run --rm -e HIGHWATER_STANDALONE=true -p 127.0.0.1:7402:7402 -p 127.0.0.1:9094:9094 highwater
#
# This node has no logins, so publish its ports only where every client may do everything. docs/operate/containers.md has the
# other ports, and a cluster with TLS.

FROM rust:1.100.1-alpine AS build
# The C compiler is for zstd.
RUN apk add --no-cache build-base
# This image has the toolchain version from rust-toolchain.toml, without the components that only developers
# need.
ENV RUSTUP_TOOLCHAIN=1.100.1
WORKDIR /src
COPY . .
# On Alpine, the binary is linked statically with musl. Symbols are kept for backtraces.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked -p highwater \
    && deploy/image-files target/dist/highwater /image \
    && strip --strip-debug /image/highwater

# deploy/release builds this stage alone, from a packaged binary.
FROM scratch
COPY --from=build /image /
USER 65532:65532
ENV PATH=/usr/local/bin:/usr/bin:/bin
ENV HIGHWATER_DATA_DIR=/var/lib/highwater
VOLUME /var/lib/highwater
# Ports for gRPC, for other nodes, for HTTP, and for Kafka and RabbitMQ clients, if the node serves them.
EXPOSE 7400 7401 7402 9092 9094 5672 15672
# A node that is recovering a long journal is alive but not ready yet, hence the start period.
HEALTHCHECK --interval=5s --timeout=6s --start-period=60s --retries=3 CMD ["/highwater", "health"]
ENTRYPOINT ["/highwater"]
CMD ["serve"]
