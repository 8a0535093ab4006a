{{- $isMonitored := or .Values.monitoring.enabled .Values.monitoring.prometheusOperator }}
{{- $listen := printf "%s:%d" (ternary .Values.monitoring.address "127.0.0.1" $isMonitored) (int .Values.adminPort) }}
{{- $agent := dict "root" $ "role" "agent" "listen" $listen -}}
# It owns the agents' Leases, so Kubernetes deletes them with the release.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    baton/installation: {{ .Release.Name | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "baton.metadata" $agent | nindent 2 }}
data:
  agent.yaml: | {{- include "baton.config" . | nindent 4 }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "baton.metadata" $agent | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "baton.selector" $agent | nindent 6 }}
  # A node has one agent at a time. Its kernel keeps the connections in between.
  updateStrategy:
    rollingUpdate: { maxSurge: 0, maxUnavailable: {{ .Values.agent.maxUnavailable }} }
  template:
    metadata:
      labels: {{- include "baton.selector" $agent | nindent 8 }}
      annotations:
        checksum/config: {{ include "baton.config" . | sha256sum | quote }}
        {{- with .Values.agent.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec: {{- include "baton.pod" $agent | nindent 6 }}
      hostNetwork: true
      priorityClassName: {{ .Values.agent.priorityClassName | quote }}
      tolerations: {{ toJson .Values.agent.tolerations }}
      containers:
        - {{- include "baton.container" $agent | nindent 10 }}
          resources: {{ toJson .Values.agent.resources }}
          ports:
            - { name: admin, containerPort: {{ .Values.adminPort }}, protocol: TCP }
          startupProbe:
            httpGet: { host: 127.0.0.1, port: admin, path: /healthz }
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 180
          readinessProbe:
            httpGet: { host: 127.0.0.1, port: admin, path: /readyz }
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { host: 127.0.0.1, port: admin, path: /healthz }
            periodSeconds: 20
            timeoutSeconds: 10
