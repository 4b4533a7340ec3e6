# From the root of the checkout: docker build -f deploy/docker/Dockerfile -t capstan:0.8.0 .
FROM debian:13-slim AS build
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
COPY deploy/install-toolchain.sh /usr/local/bin/
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates \
    && install-toolchain.sh /opt/toolchain
ENV PATH=/opt/toolchain/bin:$PATH
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/root/.cache/ccache ./capstan package

FROM debian:13-slim
RUN --mount=type=bind,from=build,source=/src/build/package,target=/package \
    groupadd --gid 10001 capstan \
    && useradd --uid 10001 --gid capstan --home-dir /data --shell /usr/sbin/nologin capstan \
    && apt-get update \
    && apt-get install --yes --no-install-recommends /package/capstan_*.deb ca-certificates curl jq openssl redis-tools \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o capstan -g capstan /data \
    && chmod 755 /etc/capstan \
    && ln -s capstan-entrypoint /usr/local/bin/redis-server \
    && ln -s capstan-entrypoint /usr/local/bin/valkey-server \
    && ln -s /usr/bin/redis-cli /usr/local/bin/valkey-cli
COPY --chmod=755 deploy/docker/capstan-entrypoint /usr/local/bin/

# `capstan-admin import --from` downloads to TMPDIR, and the root file system may be read-only.
ENV CAPSTAN_DIR=/data CAPSTAN_HTTP_PORT=8080 TMPDIR=/data
USER 10001:10001
WORKDIR /data
VOLUME /data
EXPOSE 6379 8080 16379
# Not /ready: Swarm publishes only the names of healthy tasks, and nodes need these names to become ready.
HEALTHCHECK --interval=10s --timeout=10s --retries=6 --start-period=1h \
    CMD curl --fail --silent --noproxy '*' "http://127.0.0.1:$CAPSTAN_HTTP_PORT/health" || exit 1
ENTRYPOINT ["capstan-entrypoint"]
