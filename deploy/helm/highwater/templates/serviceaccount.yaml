{{- /* Carries the cloud's role for the bucket. The nodes never call Kubernetes' API, so it has no rights there. */}}
{{- define "highwater.serviceAccount" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "highwater.metadata" (list . "") | nindent 2 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- include "highwater.strings" . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if and (.Values.serviceAccount).name (.Values.serviceAccount).annotations }}
{{- fail "serviceAccount.annotations are for an account that the chart creates: remove them, or serviceAccount.name" }}
{{- end }}
{{- if not (.Values.serviceAccount).name }}
{{- include "highwater.merged" (list (include "highwater.serviceAccount" .) (.Values.merge).serviceAccount) }}
{{- end }}
