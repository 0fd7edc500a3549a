{{/* Prints an object with the user's changes. Takes a list: the object as YAML, and its value below `merge`. */}}
{{- define "highwater.merged" -}}
{{- $object := fromYaml (first .) }}
{{- with $object.Error }}{{ fail . }}{{ end }}
{{- include "highwater.mergeMap" (list $object (last . | default dict | deepCopy)) }}
{{- toYaml $object }}
{{- end }}

{{/*
Changes the first map of a list by the second. Helm's own `mergeOverwrite` replaces whole lists, so one more variable or
volume would need a copy of all others.
*/}}
{{- define "highwater.mergeMap" -}}
{{- $target := first . }}
{{- range $key, $new := last . }}
  {{- $old := get $target $key }}
  {{- if kindIs "invalid" $new }}
    {{- $_ := unset $target $key }}
  {{- else if and (kindIs "map" $old) (kindIs "map" $new) }}
    {{- include "highwater.mergeMap" (list $old $new) }}
  {{- else if and (include "highwater.hasNames" $old) (include "highwater.hasNames" $new) }}
    {{- $byName := dict }}
    {{- range $old }}{{ $_ := set $byName .name . }}{{ end }}
    {{- range $new }}
      {{- if hasKey $byName .name }}
        {{- include "highwater.mergeMap" (list (get $byName .name) .) }}
      {{- else }}
        {{- $old = append $old . }}
      {{- end }}
    {{- end }}
    {{- $_ := set $target $key $old }}
  {{- else }}
    {{- $_ := set $target $key $new }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Not empty for a list of objects with names, such as containers, variables or ports. */}}
{{- define "highwater.hasNames" -}}
{{- if kindIs "slice" . }}{{ range . }}{{ if kindIs "map" . }}{{ .name | default "" }}{{ end }}{{ end }}{{ end }}
{{- end }}
