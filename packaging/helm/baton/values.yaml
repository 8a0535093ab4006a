# Required: the image of packaging/Dockerfile, in a registry that the nodes reach.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# all: each LoadBalancer Service, unless its annotation baton/keep-connections is "false". annotated: only if it is "true".
services: all
# The interfaces at which outside clients arrive. By default the agent finds them.
devices: []
# UDP. The nodes' firewalls must allow it between nodes. A change breaks the connections that nodes pass on at that time.
tunnelPort: 7431
# TCP, for probes and metrics.
adminPort: 7432
logLevel: info

# Agents and guards must run on every node that may announce an address. A node that no longer matches keeps its rules until it
# reboots, so uninstall the chart before you narrow this.
nodeSelector:
  kubernetes.io/os: linux

agent:
  priorityClassName: system-node-critical
  # Agents that an upgrade replaces at once. Those of dead nodes count.
  maxUnavailable: 34%
  podAnnotations: {}
  tolerations:
    - operator: Exists
  resources:
    requests: { cpu: 20m, memory: 96Mi }

# A guard makes `kubectl drain` wait for the connections of its node.
guard:
  # The number of nodes, or 0 for no guards. Uncordon all nodes before you return to 0, because guards remove the labels.
  replicas: 0
  drainTimeoutSeconds: 300
  # Also for the Job that uninstalls. Each needs a key, because a guard must stay off a cordoned node.
  tolerations:
    - { key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule }
  resources:
    requests: { cpu: 10m, memory: 80Mi }

monitoring:
  # Serves the metrics at `address`, without authentication. Otherwise only the node itself reaches them.
  enabled: false
  # "[::]" for nodes that Prometheus reaches by IPv6.
  address: 0.0.0.0
  # Adds a PodMonitor and a PrometheusRule with these labels. It implies `enabled`.
  prometheusOperator: false
  labels: {}
