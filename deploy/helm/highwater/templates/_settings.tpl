{{/* The variables of a node: its rack, and the value `settings`. */}}
{{- define "highwater.settings" -}}
{{- $variables := dict }}
{{- include "highwater.collectSettings" (list $variables "HIGHWATER" (.Values.settings | default dict)) }}
{{- if not (hasKey $variables "HIGHWATER_NODE_RACK") }}
# Kubernetes copies this label from the machine. Without it, the variable is empty, and the node ignores it.
- name: HIGHWATER_NODE_RACK
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['topology.kubernetes.io/zone']
{{- end }}
{{- range $name, $value := $variables }}
- name: {{ $name }}
  value: {{ $value | quote }}
{{- end }}
{{- end }}

{{/*
Takes a list: the map to fill, a prefix, and settings. Names may have dots or be nested, because `--set settings.a.b=c`
nests them.
*/}}
{{- define "highwater.collectSettings" -}}
{{- $variables := index . 0 }}
{{- $prefix := index . 1 }}
{{- range $key, $value := index . 2 }}
  {{- $name := printf "%s_%s" $prefix ($key | replace "." "_" | upper) }}
  {{- if eq $name "HIGHWATER_LOG_LEVEL" }}{{ $name = "HIGHWATER_LOG" }}{{ end }}
  {{- if has $name (list "HIGHWATER_NODE_ID" "HIGHWATER_DATA_DIR") }}
    {{- fail "settings: remove node.id and data.dir, because each pod has its own number and its own volume" }}
  {{- else if kindIs "map" $value }}
    {{- include "highwater.collectSettings" (list $variables $name $value) }}
  {{- else if hasKey $variables $name }}
    {{- fail (printf "settings: %s is set twice, with dots and nested; keep one of them" $name) }}
  {{- else if kindIs "slice" $value }}
    {{- $_ := set $variables $name (join "," $value) }}
  {{- else if not (kindIs "invalid" $value) }}
    {{- $_ := set $variables $name (include "highwater.text" $value) }}
  {{- end }}
{{- end }}
{{- end }}
