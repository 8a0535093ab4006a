apiVersion: v2
name: baton
description: Keeps the connections of a LoadBalancer address when it moves to another node. Experimental.
type: application
version: 0.8.0
# The pods read status.hostIPs.
kubeVersion: ">=1.30.0-0"
