{{- /* The files for apply-job.yaml. The nodes do not mount them, so a change restarts nothing. */}}
{{- define "highwater.applyConfigMap" -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "highwater.metadata" (list . "-apply") | nindent 2 }}
data: {{ toJson .Values.apply.files }}
{{- end }}
{{- if (.Values.apply).files }}
{{- include "highwater.merged" (list (include "highwater.applyConfigMap" .) (.Values.merge).applyConfigMap) }}
{{- end }}
