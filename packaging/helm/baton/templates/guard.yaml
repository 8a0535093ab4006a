{{- if .Values.guard.replicas }}
{{- $guard := dict "root" $ "role" "guard" -}}
# `kubectl drain` would not wait for the pod of a DaemonSet.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "baton.metadata" $guard | nindent 2 }}
spec:
  replicas: {{ .Values.guard.replicas }}
  selector:
    matchLabels: {{- include "baton.selector" $guard | nindent 6 }}
  # No guard's update waits for the guard of a cordoned node.
  strategy:
    rollingUpdate: { maxSurge: 0, maxUnavailable: 100% }
  template:
    metadata:
      labels: {{- include "baton.selector" $guard | nindent 8 }}
      annotations:
        checksum/config: {{ include "baton.config" . | sha256sum | quote }}
    spec: {{- include "baton.pod" $guard | nindent 6 }}
      hostNetwork: true
      terminationGracePeriodSeconds: {{ add .Values.guard.drainTimeoutSeconds 10 }}
      tolerations: {{ toJson .Values.guard.tolerations }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "baton.selector" $guard | nindent 18 }}
      containers:
        - {{- include "baton.container" $guard | nindent 10 }}
          resources: {{ toJson .Values.guard.resources }}
{{- end }}
