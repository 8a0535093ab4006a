{{- if .Values.monitoring.prometheusOperator }}
{{- $agent := dict "root" $ "role" "agent" "labels" .Values.monitoring.labels -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "baton.metadata" $agent | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "baton.selector" $agent | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      relabelings:
        - { sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node }
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "baton.metadata" $agent | nindent 2 }}
spec: {{- .Files.Get "alerts.yaml" | nindent 2 }}
{{- end }}
