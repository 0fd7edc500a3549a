{{/*
A release that has `preferred` keeps it, because its volumes may be bound to one machine. Without a connection to the
cluster, `lookup` finds nothing.
*/}}
{{- define "highwater.spread" -}}
{{- $default := "even" }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- range dig "spec" "template" "spec" "topologySpreadConstraints" list $installed }}
  {{- if and (eq .topologyKey "kubernetes.io/hostname") (eq .whenUnsatisfiable "ScheduleAnyway") }}
    {{- $default = "preferred" }}
  {{- end }}
{{- end }}
{{- .Values.spread | default $default }}
{{- end }}

{{/* Spreads the nodes over machines and zones. */}}
{{- define "highwater.placement" -}}
{{- $spread := include "highwater.spread" . -}}
affinity:
  podAntiAffinity:
    {{- if eq $spread "strict" }}
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- include "highwater.selector" . | nindent 12 }}
    {{- end }}
    # Not a second spread constraint: the scheduler would then ignore both on machines without a zone.
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: topology.kubernetes.io/zone
          labelSelector:
            matchLabels: {{- include "highwater.selector" . | nindent 14 }}
{{- if ne $spread "strict" }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: {{ eq $spread "even" | ternary "DoNotSchedule" "ScheduleAnyway" }}
    # Otherwise, a machine that takes no pods, such as the control plane's, would count as the emptiest.
    nodeTaintsPolicy: Honor
    labelSelector:
      matchLabels: {{- include "highwater.selector" . | nindent 8 }}
{{- end }}
{{- end }}
