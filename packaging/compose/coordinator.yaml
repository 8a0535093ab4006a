# Replace 192.0.2.10 with this host's address, 10.0.0.0/24 with the fabric's prefix, and 203.0.113.0/24 with the
# prefix of the public addresses.
name: coordinator1
listen: ["0.0.0.0:7400"]
advertise: "192.0.2.10:7400"
trackers: ["192.0.2.10:7411", "192.0.2.10:7412", "192.0.2.10:7413"]
nats: { servers: ["nats:4222"] }
fabric: ["10.0.0.0/24"]
publicPrefixes: ["203.0.113.0/24"]
# Source address of the packets that test channels. No host may use it.
probeSource: 198.18.0.1
connectionEvents: true
gossip:
  listen: "0.0.0.0:7420"
  advertise: "192.0.2.10:7420"
  seeds: ["192.0.2.10:7420", "192.0.2.10:7421", "192.0.2.10:7422", "192.0.2.10:7423"]
admin: { listen: "127.0.0.1:9464" }
