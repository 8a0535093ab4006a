groups:
  - name: baton-kubernetes
    rules:
      - alert: BatonNodeUnsupported
        expr: baton_kubernetes_supported == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "baton keeps no connections on {{ $labels.node }}"
          description: "It needs kube-proxy in iptables or nftables mode."
      - alert: BatonApiUnreachable
        expr: baton_kubernetes_api_up == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The agent on {{ $labels.node }} does not reach the API server"
          description: "It learns of no new Services and claims. Its log names the cause."
      - alert: BatonNodeUnreachable
        expr: baton_floating_peer_up == 0 and on (instance) baton_kubernetes_supported
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} gets no answer from {{ $labels.peer }}"
          description: "A move of {{ $labels.address }} may break connections. Check that the firewalls allow the tunnel's UDP port. If the node is gone for good, delete its Lease in baton's namespace."
