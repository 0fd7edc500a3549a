{{- if .Values.external.enabled }}
{{- range $node := untilStep 1 (int (add .Values.nodes 1)) 1 }}
---
# Clients connect to each partition's leader, so each node needs an address of its own.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $node }}-external
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  {{- with $.Values.external.annotations }}
  annotations:
    {{- range $name, $value := . }}
    {{ $name }}: {{ toString $value | replace "NODE" (toString $node) | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $.Values.external.type }}
  # A node can lead some partitions while it still catches up with others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ $node }}
  ports:
    - {name: grpc, port: 7400}
    - {name: kafka, port: 9094}
    - {name: amqp, port: 5672}
{{- end }}
{{- end }}
