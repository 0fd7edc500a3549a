{{- /* One address that leads to a ready node, for clients inside Kubernetes. */}}
{{- define "highwater.clientService" -}}
apiVersion: v1
kind: Service
metadata: {{- include "highwater.metadata" (list . "-client") | nindent 2 }}
spec:
  type: ClusterIP
  selector: {{- include "highwater.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7400}
    - {name: http, port: 7402}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5672}
    - {name: management, port: 15672}
{{- end }}
{{- include "highwater.merged" (list (include "highwater.clientService" .) (.Values.merge).clientService) }}
