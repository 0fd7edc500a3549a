{{/*
Defaults that depend on the installed release. Chart 0.4.0 let pods share a machine, and had no service account. Its
volumes may be bound to one machine, and the account `default` may hold the login for the registry or the bucket.
Without a connection to the cluster, `lookup` finds nothing, and the defaults of a new release apply.
*/}}

{{- define "highwater.installedPod" -}}
{{- lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "template" "spec" dict | toJson }}
{{- end }}

{{- define "highwater.spread" -}}
{{- $default := "even" }}
{{- range (include "highwater.installedPod" . | fromJson).topologySpreadConstraints }}
  {{- if and (eq .topologyKey "kubernetes.io/hostname") (eq .whenUnsatisfiable "ScheduleAnyway") }}
    {{- $default = "preferred" }}
  {{- end }}
{{- end }}
{{- .Values.spread | default $default }}
{{- end }}

{{/* Not empty if the chart creates the nodes' service account. */}}
{{- define "highwater.createsAccount" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $installed := include "highwater.installedPod" . | fromJson }}
{{- if and (not $account.name) (or $account.annotations (not $installed) $installed.serviceAccountName) }}true{{ end }}
{{- end }}
