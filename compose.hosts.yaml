# baton's control plane on one machine, and what to run on the others.
#
#   docker compose -f compose.hosts.yaml up -d            NATS, three trackers, a coordinator
#   docker compose -f compose.hosts.yaml up -d agent      on each instance, after editing packaging/compose/agent.yaml
#   docker compose -f compose.hosts.yaml up -d gateway    on each gateway, after editing packaging/compose/gateway.yaml
#
# Agents and gateways work on their host's own packets: they share its network and hold NET_ADMIN and NET_RAW, nothing more.
# Nothing here is encrypted or authenticated: keep the ports on a network that only baton's hosts reach.

x-baton: &baton
  image: baton
  build:
    context: .
    dockerfile: packaging/Dockerfile
  restart: unless-stopped

x-node: &node
  <<: *baton
  network_mode: host
  cap_drop: [ALL]
  cap_add: [NET_ADMIN, NET_RAW]
  # Without this /proc/sys is read-only in a container; an agent sets, and puts back, a few of its host's sysctls.
  # Docker's default profile for AppArmor forbids that too.
  security_opt: ["systempaths=unconfined", "apparmor=unconfined"]

services:
  nats:
    image: nats:2.15.1
    command: ["--config", "/etc/baton/nats.conf"]
    restart: unless-stopped
    ports: ["4222:4222"]
    volumes: ["./packaging/compose:/etc/baton:ro", "nats:/data"]

  tracker1:
    <<: *baton
    command: ["tracker", "--config", "/etc/baton/tracker1.yaml"]
    depends_on: [nats]
    ports: ["7411:7411", "7421:7421", "7421:7421/udp"]
    volumes: ["./packaging/compose:/etc/baton:ro", "tracker1:/var/lib/baton"]

  tracker2:
    <<: *baton
    command: ["tracker", "--config", "/etc/baton/tracker2.yaml"]
    depends_on: [nats]
    ports: ["7412:7412", "7422:7422", "7422:7422/udp"]
    volumes: ["./packaging/compose:/etc/baton:ro", "tracker2:/var/lib/baton"]

  tracker3:
    <<: *baton
    command: ["tracker", "--config", "/etc/baton/tracker3.yaml"]
    depends_on: [nats]
    ports: ["7413:7413", "7423:7423", "7423:7423/udp"]
    volumes: ["./packaging/compose:/etc/baton:ro", "tracker3:/var/lib/baton"]

  coordinator:
    <<: *baton
    command: ["coordinator", "--config", "/etc/baton/coordinator.yaml"]
    depends_on: [nats]
    ports: ["7400:7400", "7420:7420", "7420:7420/udp"]
    volumes: ["./packaging/compose:/etc/baton:ro"]

  agent:
    <<: *node
    profiles: [agent]
    command: ["agent", "--config", "/etc/baton/agent.yaml"]
    volumes: ["./packaging/compose:/etc/baton:ro", "agent:/var/lib/baton"]

  gateway:
    <<: *node
    profiles: [gateway]
    command: ["gateway", "--config", "/etc/baton/gateway.yaml"]
    volumes: ["./packaging/compose:/etc/baton:ro", "gateway:/var/lib/baton"]

volumes:
  nats:
  tracker1:
  tracker2:
  tracker3:
  agent:
  gateway:
