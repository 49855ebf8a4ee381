# The image of kvd and kvctl. Build it from the repository: docker build -f deploy/Dockerfile .
FROM debian:bookworm-slim AS build
WORKDIR /src
# What is installed follows from this file alone, so that the layer outlives changes of the code.
COPY tests/tools/setup.sh tests/tools/
RUN bash -c 'source tests/tools/setup.sh && setup'
COPY CMakeLists.txt CMakePresets.json ./
COPY base base
COPY proto proto
COPY raft raft
COPY kv kv
COPY shard shard
COPY client client
COPY cmd cmd
RUN cmake --preset release -DFLOTILLA_TESTS=OFF \
    && cmake --build build --target kvd kvctl \
    && strip --strip-debug build/bin/kvd build/bin/kvctl

FROM debian:bookworm-slim
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        libabsl20220623 libatomic1 libbz2-1.0 libedit2 libfmt9 libgrpc++1.51 libisal2 \
        liblz4-1 libmicrohttpd12 libprometheus-cpp-core1.0 libprotobuf32 libsnappy1v5 libspdlog1.10 \
        libtomlplusplus3 libzstd1 \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 7100 --home-dir /var/lib/flotilla --shell /usr/sbin/nologin flotilla \
    && install -d -o flotilla -g flotilla -m 0750 /var/lib/flotilla
COPY --from=build /src/build/bin/kvd /src/build/bin/kvctl /usr/local/bin/
COPY deploy/healthcheck /usr/local/bin/flotilla-healthcheck
USER flotilla
VOLUME /var/lib/flotilla
# gRPC for clients and peers; HTTP for health and metrics.
EXPOSE 7101 7201
ENV FLOTILLA_DATA_DIR=/var/lib/flotilla/data \
    FLOTILLA_LISTEN=0.0.0.0:7101 \
    FLOTILLA_HTTP_LISTEN=0.0.0.0:7201 \
    KVCTL_ENDPOINTS=127.0.0.1:7101
HEALTHCHECK --interval=2s --timeout=2s --start-period=20s --retries=5 CMD flotilla-healthcheck
# SIGTERM hands leaderships over first.
STOPSIGNAL SIGTERM
ENTRYPOINT ["kvd"]
