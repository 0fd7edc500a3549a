{{- /* Not a ServiceMonitor: several services select the same pods, and unready nodes have metrics too. */}}
{{- define "highwater.podMonitor" -}}
{{- $secret := .Values.podMonitor.secret | default (print .Release.Name "-metrics") | quote -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "highwater.metadata" (list . "") | nindent 2 }}
spec:
  # Makes the label `job` highwater, as in docs/operate/monitoring.md.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "highwater.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      scheme: https
      basicAuth:
        username: {name: {{ $secret }}, key: username}
        password: {name: {{ $secret }}, key: password}
      tlsConfig:
        ca:
          secret: {name: {{ $secret }}, key: ca.pem}
        # Prometheus connects to the address of a pod, which no certificate contains. All of them contain this name.
        serverName: {{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}
{{- if (.Values.podMonitor).enabled }}
{{- include "highwater.merged" (list (include "highwater.podMonitor" .) (.Values.merge).podMonitor) }}
{{- end }}
