# A whole secure cluster on one machine, in Docker's own networks. docs/setup/containers.md explains it.
#
#   docker compose up --wait
#   docker compose exec coordinator-1 baton remap 203.0.113.10 --to vm-b --wait draining
#   docker compose logs client
#   docker compose down --volumes
#
# For agents and gateways on real hosts, see compose.hosts.yaml.

x-baton: &baton
  image: baton
  pull_policy: never
  init: true
  cap_drop: [ALL]

x-after-setup: &after-setup
  setup: { condition: service_completed_successfully }

x-control: &control
  <<: *baton
  user: baton
  environment: &bundled { BUNDLED_SERVICES: "true" }
  restart: unless-stopped
  depends_on: *after-setup

x-nats: &nats
  <<: *control
  entrypoint: [baton-nats]
  healthcheck:
    test: [CMD, baton-health, "http://127.0.0.1:9464/healthz"]

x-tracker: &tracker
  <<: *control
  command: [tracker, --config, /var/lib/baton/config.yaml]

# Commands such as `baton flows` look for the configuration in /etc/baton, so each coordinator has its volume there too.
x-coordinator: &coordinator
  <<: *control
  command: [coordinator, --config, /var/lib/baton/config.yaml]

# A host has the addresses, rules and connections. Its agent or gateway can restart without them being lost.
x-host: &host
  <<: *baton
  entrypoint: [baton-host]
  cap_add: [NET_ADMIN, NET_RAW]
  restart: unless-stopped
  depends_on: *after-setup

x-instance: &instance
  <<: *host
  command: [baton-demo-server]
  healthcheck:
    test: [CMD, baton-health, "http://127.0.0.1:8080/whoami"]

x-node: &node
  <<: *baton
  environment: *bundled
  cap_add: [NET_ADMIN, NET_RAW]
  # Agents and gateways set sysctls of their host. Docker makes /proc/sys read-only, and so does its profile for AppArmor.
  security_opt: ["systempaths=unconfined", "apparmor=unconfined"]
  restart: unless-stopped

services:
  # Creates the certificate authority, and writes a configuration and an identity into the volume of each service.
  setup:
    image: baton
    build: { context: ., dockerfile: packaging/Dockerfile }
    entrypoint: [baton-setup]
    command:
      - 10.78.0.0/24
      - 10.78.1.0/24
      - |
        natsServers: 3
        trackers: 3
        coordinators: 2
        instances: [vm-a, vm-b]
        addresses: [{ address: 203.0.113.10, instance: vm-a }]
    network_mode: none
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER]
    healthcheck: { disable: true }
    volumes:
      - nats-access:/volumes/nats-access
      - nats-1:/volumes/nats-1
      - nats-2:/volumes/nats-2
      - nats-3:/volumes/nats-3
      - tracker-1:/volumes/tracker-1
      - tracker-2:/volumes/tracker-2
      - tracker-3:/volumes/tracker-3
      - coordinator-1:/volumes/coordinator-1
      - coordinator-2:/volumes/coordinator-2
      - gateway-1:/volumes/gateway-1
      - vm-a:/volumes/vm-a
      - vm-b:/volumes/vm-b

  nats-1:
    <<: *nats
    networks: { fabric: { ipv4_address: 10.78.0.61 } }
    volumes: ["nats-1:/var/lib/baton", "nats-access:/var/lib/baton-nats:ro"]
  nats-2:
    <<: *nats
    networks: { fabric: { ipv4_address: 10.78.0.62 } }
    volumes: ["nats-2:/var/lib/baton", "nats-access:/var/lib/baton-nats:ro"]
  nats-3:
    <<: *nats
    networks: { fabric: { ipv4_address: 10.78.0.63 } }
    volumes: ["nats-3:/var/lib/baton", "nats-access:/var/lib/baton-nats:ro"]

  tracker-1:
    <<: *tracker
    networks: { fabric: { ipv4_address: 10.78.0.71 } }
    volumes: ["tracker-1:/var/lib/baton"]
  tracker-2:
    <<: *tracker
    networks: { fabric: { ipv4_address: 10.78.0.72 } }
    volumes: ["tracker-2:/var/lib/baton"]
  tracker-3:
    <<: *tracker
    networks: { fabric: { ipv4_address: 10.78.0.73 } }
    volumes: ["tracker-3:/var/lib/baton"]

  coordinator-1:
    <<: *coordinator
    networks: { fabric: { ipv4_address: 10.78.0.91 } }
    volumes: ["coordinator-1:/var/lib/baton", "coordinator-1:/etc/baton:ro", "nats-access:/var/lib/baton-nats"]
  coordinator-2:
    <<: *coordinator
    networks: { fabric: { ipv4_address: 10.78.0.92 } }
    volumes: ["coordinator-2:/var/lib/baton", "coordinator-2:/etc/baton:ro", "nats-access:/var/lib/baton-nats"]

  gateway-host:
    <<: *host
    healthcheck:
      test: [CMD, test, -e, /run/host-ready]
    environment: { ROUTES: 198.51.100.2, VIA: 10.78.1.200 }
    networks:
      fabric: { ipv4_address: 10.78.0.101 }
      outside: { ipv4_address: 10.78.1.101 }
  gateway-1:
    <<: *node
    command: [gateway, --config, /var/lib/baton/config.yaml]
    environment: { <<: *bundled, FABRIC_DEVICE_ADDRESS: 10.78.0.101, PUBLIC_DEVICE_ADDRESS: 10.78.1.101 }
    network_mode: service:gateway-host
    depends_on: { gateway-host: { condition: service_started } }
    volumes: ["gateway-1:/var/lib/baton"]

  vm-a:
    <<: *instance
    hostname: vm-a
    environment: { ADDRESSES: 10.78.0.113/24, ROUTES: default, VIA: 10.78.0.101 }
    networks: { fabric: { ipv4_address: 10.78.0.112 } }
  vm-a-agent:
    <<: *node
    command: [agent, --config, /var/lib/baton/config.yaml]
    network_mode: service:vm-a
    depends_on: { vm-a: { condition: service_healthy } }
    volumes: ["vm-a:/var/lib/baton"]

  vm-b:
    <<: *instance
    hostname: vm-b
    environment: { ADDRESSES: 10.78.0.121/24, ROUTES: default, VIA: 10.78.0.101 }
    networks: { fabric: { ipv4_address: 10.78.0.120 } }
  vm-b-agent:
    <<: *node
    command: [agent, --config, /var/lib/baton/config.yaml]
    network_mode: service:vm-b
    depends_on: { vm-b: { condition: service_healthy } }
    volumes: ["vm-b:/var/lib/baton"]

  # Keeps one connection to the public address open, and opens another every second. It is healthy when the address answers.
  # It sends from an address outside Docker's networks, which the engine's host does not translate.
  client:
    <<: *host
    command: [baton-demo-client, 203.0.113.10]
    environment: { ADDRESSES: 198.51.100.2/32, ROUTES: 203.0.113.0/24, VIA: 10.78.1.101, SOURCE: 198.51.100.2 }
    healthcheck:
      test: [CMD, baton-health, "http://203.0.113.10:8080/whoami"]
    networks: { outside: { ipv4_address: 10.78.1.200 } }

networks:
  fabric:
    ipam: { config: [{ subnet: 10.78.0.0/24 }] }
  outside:
    ipam: { config: [{ subnet: 10.78.1.0/24 }] }

volumes:
  nats-access:
  nats-1:
  nats-2:
  nats-3:
  tracker-1:
  tracker-2:
  tracker-3:
  coordinator-1:
  coordinator-2:
  gateway-1:
  vm-a:
  vm-b:
