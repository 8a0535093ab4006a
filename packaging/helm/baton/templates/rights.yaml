{{ include "baton.account" (dict "root" $ "role" "agent"
  "cluster" (dict "services" "list, watch" "configmaps/cilium-config" "list, watch" "events" "create")
  "leases" "list, watch, create, patch") }}
{{- if .Values.guard.replicas }}
---
{{ include "baton.account" (dict "root" $ "role" "guard"
  "cluster" (dict "nodes" "get, list, patch" "services" "list" "pods" "list" "daemonsets.apps" "list" "events" "create")
  "leases" "list") }}
{{- end }}
---
# This account exists only during `helm uninstall`.
{{ include "baton.account" (dict "root" $ "role" "uninstall"
  "cluster" (ternary (dict) (dict "nodes" "get, patch") (empty .Values.guard.replicas))
  "leases" "list"
  "releaseLease" "patch"
  "annotations" (dict "helm.sh/hook" "pre-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded")) }}
