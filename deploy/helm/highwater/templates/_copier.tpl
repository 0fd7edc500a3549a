{{/*
Keeps the other nodes' keys and the administrator's profile from a node's container. All pods of a StatefulSet have the
same volumes, and a mount with subPathExpr never gets a renewed certificate. So another container mounts the secret, and
copies the node's file. The node's image cannot do that, because it has no shell.
*/}}

{{- define "highwater.copierContainer" -}}
image: {{ .Values.copierImage | default "docker.io/library/busybox:1.37.0" | quote }}
{{ include "highwater.restricted" . }}
# Equal, so that the node's resources alone decide whether the pod is in the class Guaranteed.
resources:
  requests: {cpu: 50m, memory: 32Mi}
  limits: {cpu: 50m, memory: 32Mi}
{{- end }}

{{/* Takes a list: the root context, and `once` or `watch`. */}}
{{- define "highwater.copier" -}}
{{- $root := first . -}}
{{ include "highwater.copierContainer" $root }}
{{- /* Git on Windows may add carriage returns, which the shell would take for text. */}}
command: [/bin/sh, -c, {{ $root.Files.Get "copy-node-file.sh" | replace "\r" "" | toJson }}, copy-node-file.sh]
args: [/secret, /etc/highwater, $(NODE), {{ last . }}]
env:
  - name: NODE
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
volumeMounts:
  - {name: nodes, mountPath: /secret, readOnly: true}
  - {name: own-files, mountPath: /etc/highwater}
{{- end }}
