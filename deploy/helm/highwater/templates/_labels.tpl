{{/* Selects the pods of the nodes. It can never change, because a StatefulSet's selector is immutable. */}}
{{- define "highwater.selector" -}}
app.kubernetes.io/name: highwater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "highwater.labels" -}}
{{ include "highwater.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The pods of Jobs have another name, so that no service, budget or placement rule takes them for nodes. */}}
{{- define "highwater.jobLabels" -}}
app.kubernetes.io/name: highwater-job
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes a list: the root context, and what follows the release's name in the object's name. */}}
{{- define "highwater.metadata" -}}
{{- $root := first . -}}
name: {{ print $root.Release.Name (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{- include "highwater.labels" $root | nindent 2 }}
{{- end }}

{{/* Kubernetes takes only strings as annotations, but values may have numbers and booleans. */}}
{{- define "highwater.strings" -}}
{{- range $name, $value := . }}
{{ $name | quote }}: {{ include "highwater.text" $value | quote }}
{{- end }}
{{- end }}

{{/* Helm reads numbers as floats, and would print 1000000 as 1e+06. */}}
{{- define "highwater.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else if not (kindIs "invalid" .) }}{{ toJson . }}{{ end }}
{{- end }}
