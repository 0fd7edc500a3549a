{{- /* Three nodes keep working if one of them is missing. */}}
{{- define "highwater.podDisruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "highwater.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "highwater.selector" . | nindent 6 }}
{{- end }}
{{- include "highwater.merged" (list (include "highwater.podDisruptionBudget" .) (.Values.merge).podDisruptionBudget) }}
