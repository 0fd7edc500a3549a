{{- /* Clients connect to each partition's leader, so each node needs an address of its own. */}}
{{- define "highwater.externalService" -}}
{{- $root := first . }}
{{- $node := last . -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "highwater.metadata" (list $root (printf "-%d-external" $node)) | nindent 2 }}
  {{- with $root.Values.external.annotations }}
  annotations:
    {{- range $name, $value := . }}
    {{ $name | quote }}: {{ include "highwater.text" $value | replace "NODE" (toString $node) | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $root.Values.external.type }}
  # A node can lead some partitions while it still catches up with others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $root.Release.Name }}-{{ $node }}
  ports:
    - {name: grpc, port: 7400}
    - {name: kafka, port: 9094}
    - {name: amqp, port: 5672}
{{- end }}
{{- if .Values.external.enabled }}
{{- range $node := untilStep 1 (int (add .Values.nodes 1)) 1 }}
---
{{ include "highwater.merged" (list (include "highwater.externalService" (list $ $node)) ($.Values.merge).externalService) }}
{{- end }}
{{- end }}
