{{/* Templates with a role take (dict "root" $ "role" ROLE). The role is agent, guard or uninstall. */}}

{{- define "baton.name" -}}
{{ .root.Release.Name }}-{{ .role }}
{{- end }}

{{- define "baton.selector" -}}
app.kubernetes.io/name: baton
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .role }}
{{- end }}

{{- define "baton.metadata" -}}
name: {{ include "baton.name" . }}
{{- if not .clusterWide }}
namespace: {{ .root.Release.Namespace | quote }}
{{- end }}
{{- with .annotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
labels: {{- include "baton.selector" . | nindent 2 }}
  {{- with .labels }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{- define "baton.config" -}}
kubernetes:
  namespace: {{ .Release.Namespace | quote }}
  installation: {{ .Release.Name | quote }}
  services: {{ .Values.services }}
  devices: {{ .Values.devices | default list | toJson }}
  tunnelPort: {{ .Values.tunnelPort }}
  drainTimeoutMs: {{ mul .Values.guard.drainTimeoutSeconds 1000 }}
log:
  level: {{ .Values.logLevel }}
{{- end }}

{{/*
A role's account. `cluster` has its verbs for each RESOURCE[.GROUP][/NAME], and `leases` those for the Leases of the namespace.
`releaseLease` has further verbs for the Lease of the release.
*/}}
{{- define "baton.account" -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "baton.metadata" . | nindent 2 }}
{{- range $kind := ternary (list "Role") (list "ClusterRole" "Role") (empty .cluster) }}
{{- $clusterWide := eq $kind "ClusterRole" }}
{{- $metadata := include "baton.metadata" (set (omit $ "clusterWide") "clusterWide" $clusterWide) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata: {{- $metadata | nindent 2 }}
rules:
  {{- range $resource, $verbs := ternary $.cluster (dict "leases.coordination.k8s.io" $.leases) $clusterWide }}
  {{- $path := splitList "/" $resource }}
  {{- $type := splitList "." (first $path) }}
  - apiGroups: [{{ rest $type | join "." | quote }}]
    resources: [{{ first $type }}]
    {{- with rest $path }}
    resourceNames: {{ toJson . }}
    {{- end }}
    verbs: [{{ $verbs }}]
  {{- end }}
  {{- if and $.releaseLease (not $clusterWide) }}
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $.root.Release.Name | quote }}]
    verbs: [{{ $.releaseLease }}]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata: {{- $metadata | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ include "baton.name" $ }}
subjects:
  - kind: ServiceAccount
    name: {{ include "baton.name" $ }}
    namespace: {{ $.root.Release.Namespace | quote }}
{{- end }}
{{- end }}

{{- define "baton.pod" -}}
serviceAccountName: {{ include "baton.name" . }}
enableServiceLinks: false
imagePullSecrets: {{ toJson .root.Values.imagePullSecrets }}
nodeSelector: {{ toJson .root.Values.nodeSelector }}
volumes:
  - name: config
    configMap:
      name: {{ .root.Release.Name }}-agent
{{- end }}

{{- define "baton.container" -}}
name: {{ .role }}
image: {{ required "name baton's image with --set image=REGISTRY/baton:TAG" .root.Values.image | quote }}
imagePullPolicy: {{ .root.Values.imagePullPolicy }}
args: [agent, --config, /etc/baton/agent.yaml]
terminationMessagePolicy: FallbackToLogsOnError
volumeMounts:
  - { name: config, mountPath: /etc/baton, readOnly: true }
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  seccompProfile: { type: RuntimeDefault }
  {{- if eq .role "uninstall" }}
  runAsUser: 7400
  runAsNonRoot: true
  capabilities: { drop: [ALL] }
  {{- else }}
  {{- /* Kubernetes gives capabilities to no other user. */}}
  runAsUser: 0
  capabilities: { drop: [ALL], add: [NET_ADMIN] }
  {{- end }}
env:
  - name: BATON_KUBERNETES_ROLE
    value: {{ .role }}
  - name: BATON_KUBERNETES_NODE
    valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
  - name: BATON_KUBERNETES_ADDRESSES
    valueFrom: { fieldRef: { fieldPath: status.hostIPs } }
  {{- with .listen }}
  - name: BATON_ADMIN_LISTEN
    value: {{ quote . }}
  {{- end }}
{{- end }}
