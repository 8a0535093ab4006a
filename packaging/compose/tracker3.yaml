# Replace 192.0.2.10 with the address at which agents and coordinators reach this host.
name: tracker3
listen: ["0.0.0.0:7413"]
trackers:
  - { name: tracker1, endpoint: "192.0.2.10:7411" }
  - { name: tracker2, endpoint: "192.0.2.10:7412" }
  - { name: tracker3, endpoint: "192.0.2.10:7413" }
nats: { servers: ["nats:4222"] }
dataDirectory: /var/lib/baton
gossip:
  listen: "0.0.0.0:7423"
  advertise: "192.0.2.10:7423"
  seeds: ["192.0.2.10:7420", "192.0.2.10:7421", "192.0.2.10:7422", "192.0.2.10:7423"]
admin: { listen: "127.0.0.1:9464" }
