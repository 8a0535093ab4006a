{{- $hook := dict "helm.sh/hook" "pre-delete" "helm.sh/hook-weight" "1" }}
{{- $uninstall := dict "root" $ "role" "uninstall" "annotations" $hook }}
{{- $cordoned := dict "key" "node.kubernetes.io/unschedulable" "operator" "Exists" -}}
# Tells the agents to clean their kernels, waits for them, and removes the guards' labels.
apiVersion: batch/v1
kind: Job
metadata: {{- include "baton.metadata" $uninstall | nindent 2 }}
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 240
  # Its log names the nodes that did not answer.
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{- include "baton.selector" $uninstall | nindent 8 }}
    spec: {{- include "baton.pod" $uninstall | nindent 6 }}
      restartPolicy: Never
      tolerations: {{ append (.Values.guard.tolerations | default list) $cordoned | toJson }}
      containers:
        - {{- include "baton.container" $uninstall | nindent 10 }}
          resources: {{ toJson .Values.guard.resources }}
