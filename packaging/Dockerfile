# Image of baton's services. Build it with `docker build -f packaging/Dockerfile -t baton .`, then run for example
# `docker run baton coordinator --config FILE`. docs/setup/containers.md describes it.
# The context is a checkout, or the installed npm package. A name with brackets is a file that only one of them has.
FROM nats:2.15.1 AS nats

# Both contexts give the same files here, so that they share the layer with the dependencies.
FROM node:26-bookworm-slim AS manifests
COPY package.json package-lock.jso[n] dis[t]/package-lock.json /manifests/
COPY packaging/node/package.json /manifests/packaging/node/
RUN chmod -R u=rwX,go=rX /manifests

FROM node:26-bookworm-slim AS dependencies
WORKDIR /build
COPY --from=manifests /manifests .
# Without a network, `npm ci` repeats each download for minutes, and prints nothing. So one short request comes first, which fails
# with the cause. No package needs its install script, because all ship prebuilt binaries.
ENV CHECK_REGISTRY="npm view --fetch-retries=1 --fetch-retry-mintimeout=2000 --fetch-timeout=20000 --no-update-notifier hashring name" \
  INSTALL="npm ci --workspaces=false --ignore-scripts --no-audit --no-fund --loglevel=http"
RUN $CHECK_REGISTRY && $INSTALL --omit=dev \
  && rm -rf /root/.npm node_modules/node-linux-* node_modules/baton-node node_modules/.bin/node \
  && mv node_modules /dependencies

FROM node:26-bookworm-slim AS system
# Agents and gateways need libnftables and iproute2. Operators can inspect the tables with nft.
# The group root may write to /var/lib/baton, because agents and gateways run as root without its right to write everywhere.
RUN apt-get update \
  && apt-get install -y --no-install-recommends curl iproute2 libnftables1 nftables \
  && rm -rf /var/lib/apt/lists/* \
  && useradd --uid 7400 --user-group --home-dir /var/lib/baton --shell /usr/sbin/nologin baton \
  && install -d -o baton -g root -m 770 /var/lib/baton \
  && install -d -o baton -g baton /run/baton \
  && ln -s /opt/baton/bin/baton /usr/local/bin/baton
COPY --from=nats /nats-server /usr/local/bin/
COPY --from=dependencies /dependencies /opt/baton/node_modules
WORKDIR /opt/baton
HEALTHCHECK --interval=5s --timeout=5s --start-period=2m CMD ["baton-health"]
ENTRYPOINT ["baton-entrypoint"]

# Only a checkout has tsconfig.json. The npm package is compiled already.
FROM dependencies AS build
COPY package.json tsconfig.jso[n] ./
RUN if [ -e tsconfig.json ]; then $CHECK_REGISTRY && $INSTALL; fi \
  && rm -rf /root/.npm node_modules/node-linux-*
COPY . .
RUN if [ -e tsconfig.json ]; then sh packaging/build; fi \
  && mkdir -p /files/opt/baton/packaging /files/usr/local \
  && chmod a+x bin/baton packaging/image/* \
  && cp -r bin dist proto schemas package.json /files/opt/baton \
  && cp -r packaging/systemd /files/opt/baton/packaging \
  && cp -r packaging/image /files/usr/local/bin \
  && chmod -R a+rX /files

FROM system
COPY --from=build /files /
RUN baton-compile
