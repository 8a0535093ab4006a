# Replace 192.0.2.10 with the address of the control plane's host, and 203.0.113.0/24 with the prefix of the public
# addresses.
name: gw1
coordinators: ["192.0.2.10:7400"]
publicDevice: eth0
fabricDevice: eth1
publicPrefixes: ["203.0.113.0/24"]
stateDirectory: /var/lib/baton
admin: { listen: "127.0.0.1:9464" }
