# The image of kvd and kvctl: Debian 12 with the package that `./dev package` builds.
# Build it in the repository: docker build -t flotilla -f deploy/Dockerfile .
# `./dev image` can also make it from a package that is already built.
FROM mambaorg/micromamba:2 AS micromamba

FROM debian:bookworm-slim AS build
WORKDIR /src
# This layer depends on one file only, so that it outlives changes to the code.
COPY scripts/setup.sh scripts/
RUN bash -c 'source scripts/setup.sh \
    && install_packages "${program_packages[@]}" "${packaging_packages[@]}" \
        "${optimizing_packages[@]}"'
# micromamba and npm also trust the authorities in deploy/ca-bundle.crt, if that file exists, as a
# proxy with its own authority needs. The image does not get them. COPY needs one file that exists.
COPY scripts/install-toolchain deploy/ca-bundle.cr[t] /toolchain/
COPY --from=micromamba /bin/micromamba /usr/local/bin/
ENV NODE_EXTRA_CA_CERTS=/toolchain/authorities.crt
RUN cat /etc/ssl/certs/ca-certificates.crt $(ls /toolchain/ca-bundle.crt 2>/dev/null) \
        >"$NODE_EXTRA_CA_CERTS" \
    && MAMBA_SSL_VERIFY=$NODE_EXTRA_CA_CERTS /toolchain/install-toolchain
COPY CMakeLists.txt CMakePresets.json ./
COPY scripts/cmake scripts/cmake
COPY base base
COPY proto proto
COPY raft raft
COPY kv kv
COPY archive archive
COPY shard shard
COPY node node
COPY server server
COPY client client
COPY cmd cmd
RUN cmake --preset release -DFLOTILLA_TESTS=OFF -DFLOTILLA_INSTALL=OFF \
    && cmake --build build --target kvd kvctl
# With `false`, the image gets the kvd above, which takes a third of the time to build.
ARG OPTIMIZE=true
COPY scripts/optimized.sh scripts/
COPY scripts/libraries scripts/libraries
RUN if [ "$OPTIMIZE" != false ]; then \
        bash -euo pipefail -c 'source scripts/setup.sh; source scripts/optimized.sh; optimize'; \
    fi
COPY README.md ./
COPY deploy deploy
COPY docs docs
COPY scripts scripts
RUN cmake --preset release -DFLOTILLA_INSTALL=ON \
    && cmake --build build --target kvd kvctl \
    && deploy/debian/build-packages build /packages $(ls build/optimized/bin/kvd 2>/dev/null)

FROM debian:bookworm-slim
COPY --from=build /packages/flotilla_*.deb /tmp/
# Existing volumes belong to this user id. Existing scripts may call /usr/local/bin/kvd.
# The health check needs openssl when the node uses TLS.
RUN useradd --system --uid 7100 --home-dir /var/lib/flotilla --shell /usr/sbin/nologin flotilla \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        /tmp/*.deb openssl \
    && rm -rf /var/lib/apt/lists/* /tmp/*.deb \
    && ln -s /usr/bin/kvd /usr/bin/kvctl /usr/local/bin/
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
# On SIGTERM the node transfers its leaderships before it exits.
STOPSIGNAL SIGTERM
ENTRYPOINT ["kvd"]
