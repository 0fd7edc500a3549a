{{- /* One address that leads to a ready node, for clients outside Kubernetes. */}}
{{- define "highwater.sharedService" -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "highwater.metadata" (list . "-external") | nindent 2 }}
  {{- with .Values.external.shared.annotations }}
  annotations: {{- include "highwater.strings" . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.external.type }}
  selector: {{- include "highwater.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7400}
    - {name: http, port: 7402}
    - {name: amqp, port: 5672}
    {{- /* Kafka's clients go on to the leaders, so they need the services of the nodes too. */}}
    {{- if .Values.external.enabled }}
    - {name: kafka, port: 9094}
    {{- end }}
{{- end }}
{{- if (.Values.external.shared).enabled }}
{{- include "highwater.merged" (list (include "highwater.sharedService" .) (.Values.merge).sharedService) }}
{{- end }}
