{{/* What the pods of nodes and of Jobs have in common. */}}

{{- define "highwater.pod" -}}
automountServiceAccountToken: false
# A service called highwater would add variables such as HIGHWATER_PORT, which the node rejects as unknown settings.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- if not .Values.omitUserIds }}
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "highwater.container" -}}
image: "{{ .Values.image }}:{{ .Values.tag | default .Chart.AppVersion }}"
{{ include "highwater.restricted" . }}
{{- end }}

{{- define "highwater.restricted" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- define "highwater.jobPod" -}}
{{ include "highwater.pod" . }}
restartPolicy: Never
{{- /* Never the chart's own account: it may not exist before the upgrade, and Jobs need no role for the bucket. */}}
{{- with (.Values.serviceAccount).name }}
serviceAccountName: {{ . | quote }}
{{- end }}
{{- end }}

{{- define "highwater.jobContainer" -}}
{{ include "highwater.container" . }}
# A namespace with a quota refuses pods without these.
resources:
  requests: {cpu: 100m, memory: 64Mi}
  limits: {cpu: 500m, memory: 512Mi}
{{- end }}
