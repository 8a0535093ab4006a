# Image of baton's services. Build it with `docker build -f packaging/Dockerfile -t baton .`, then run for example
# `docker run baton coordinator --config FILE`. docs/containers.md describes it.
FROM nats:2.15.1 AS nats

FROM node:24-bookworm-slim AS build
WORKDIR /build
COPY package.json package-lock.json ./
COPY packaging/node packaging/node
# No package needs its install script, because all ship prebuilt binaries.
RUN npm ci --omit=dev --ignore-scripts --no-audit --no-fund \
  && rm -rf node_modules/node-linux-* node_modules/baton-node node_modules/.bin/node \
  && mv node_modules /dependencies \
  && npm ci --ignore-scripts --no-audit --no-fund \
  && rm -rf /root/.npm node_modules/node-linux-*
COPY . .
RUN sh packaging/build \
  && mkdir -p /opt/baton/packaging \
  && cp -r bin dist proto schemas package.json /opt/baton \
  && cp -r packaging/systemd /opt/baton/packaging \
  && chmod -R a+rX /opt/baton packaging/image

FROM node:24-bookworm-slim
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
COPY --from=build /dependencies /opt/baton/node_modules
COPY --from=build /build/packaging/image /usr/local/bin
COPY --from=build /opt/baton /opt/baton
WORKDIR /opt/baton

HEALTHCHECK --interval=5s --timeout=5s --start-period=2m CMD ["baton-health"]
ENTRYPOINT ["baton-entrypoint"]
