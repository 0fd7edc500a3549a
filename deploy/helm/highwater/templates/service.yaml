{{- /* Gives each node its own DNS name, which is also in its certificate: highwater-1.highwater.default.svc. */}}
{{- define "highwater.service" -}}
apiVersion: v1
kind: Service
metadata: {{- include "highwater.metadata" (list . "") | nindent 2 }}
spec:
  clusterIP: None
  # The nodes have to reach each other before they are ready, to bootstrap their cluster.
  publishNotReadyAddresses: true
  selector: {{- include "highwater.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7400}
    - {name: peer, port: 7401}
    - {name: http, port: 7402}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5672}
    - {name: management, port: 15672}
{{- end }}
{{- include "highwater.merged" (list (include "highwater.service" .) (.Values.merge).service) }}
