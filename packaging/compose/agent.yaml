# Replace 192.0.2.10 with the address of the control plane's host, and 10.0.0.11 and 10.0.0.12 with this instance's
# addresses.
name: vm-a
coordinators: ["192.0.2.10:7400"]
trackers: ["192.0.2.10:7411", "192.0.2.10:7412", "192.0.2.10:7413"]
nats: { servers: ["192.0.2.10:4222"] }
privateAddresses: ["10.0.0.11", "10.0.0.12"]
stateDirectory: /var/lib/baton
admin: { listen: "127.0.0.1:9464" }
