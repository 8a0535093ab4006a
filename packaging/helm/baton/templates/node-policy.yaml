{{- if .Values.guard.replicas }}
{{- $guard := dict "root" $ "role" "guard" "clusterWide" true }}
{{- $account := printf "system:serviceaccount:%s:%s" .Release.Namespace .Release.Name }}
{{- $label := "node.kubernetes.io/exclude-from-external-load-balancers" -}}
# A role can only grant `patch` on whole Nodes. This policy narrows that right to baton's labels.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{- include "baton.metadata" $guard | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [nodes] }
  matchConditions:
    - name: accounts-of-baton
      expression: request.userInfo.username in ['{{ $account }}-guard', '{{ $account }}-uninstall']
  variables:
    - { name: own, expression: "{'{{ $label }}': 'baton', 'baton/draining': 'true'}" }
    - { name: before, expression: "oldObject.metadata.?labels.orValue({})" }
    - { name: after, expression: "object.metadata.?labels.orValue({})" }
  validations:
    - message: baton may change only its labels of a Node
      expression: >-
        object.spec == oldObject.spec
        {{- range list "annotations" "finalizers" "generateName" "ownerReferences" }}
        && object.metadata.?{{ . }} == oldObject.metadata.?{{ . }}
        {{- end }}
        && [variables.before, variables.after].all(labels, labels.all(key,
        variables.before[?key] == variables.after[?key] || (key in variables.own && labels[key] == variables.own[key])))
    - message: baton may add its labels only by the guard of that Node
      expression: >-
        variables.own.all(key, key in variables.before || !(key in variables.after))
        || (request.userInfo.username == '{{ $account }}-guard'
        && object.metadata.name in request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([]))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{- include "baton.metadata" $guard | nindent 2 }}
spec:
  policyName: {{ include "baton.name" $guard }}
  validationActions: [Deny]
{{- end }}
