{{- /*
Refuses an upgrade before it changes anything. Nothing later can: a stop hook only delays, the disruption budget covers
only evictions, and the StatefulSet replaces a healthy pod even while one with a lower number is down.
*/}}
{{- define "highwater.checkJob" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "highwater.metadata" (list . "-check") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # Ends a Job whose image cannot be pulled, before Helm's default timeout of five minutes.
  activeDeadlineSeconds: 240
  # `helm uninstall` leaves hooks behind.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "highwater.jobLabels" . | nindent 8 }}
    spec:
      {{- include "highwater.jobPod" . | nindent 6 }}
      containers:
        - name: check
          {{- include "highwater.jobContainer" . | nindent 10 }}
          # Argo CD also runs this Job before the first install, when no node exists.
          args: [cluster, may-upgrade, --nodes, "{{ int .Values.nodes }}", --if-exists, --timeout, 30s]
          env:
            - {name: HIGHWATER_PROFILE, value: /etc/highwater/admin.toml}
          volumeMounts:
            - {name: profile, mountPath: /etc/highwater, readOnly: true}
        # An image that cannot be pulled would otherwise show only after a node has stopped, and keep that node down.
        - name: copier-image
          {{- include "highwater.copierContainer" . | nindent 10 }}
          command: [/bin/sh, -c]
          args: [exit 0]
        {{- if .Values.settings }}
        # A wrong setting would otherwise show only after a node has stopped, and keep that node down.
        - name: settings
          {{- include "highwater.jobContainer" . | nindent 10 }}
          args: [serve, --config, /etc/highwater/node-1.toml, --check]
          {{- with .Values.envSecret }}
          envFrom:
            # Optional, because the same upgrade may create the secret.
            - secretRef: {name: {{ . | quote }}, optional: true}
          {{- end }}
          env:
            - {name: NODE, value: "1"}
            {{- include "highwater.settings" . | nindent 12 }}
          volumeMounts:
            - {name: nodes, mountPath: /etc/highwater, readOnly: true}
        {{- end }}
      volumes:
        - name: profile
          secret:
            secretName: {{ .Values.secret | quote }}
            defaultMode: 0440
            items:
              - {key: admin.toml, path: admin.toml}
        {{- if .Values.settings }}
        - name: nodes
          secret:
            secretName: {{ .Values.secret | quote }}
            defaultMode: 0440
            items:
              - {key: node-1.toml, path: node-1.toml}
        {{- end }}
{{- end }}
{{- /* With 0 nodes, the whole cluster stops on purpose, and keeps its members. */}}
{{- if and (int .Values.nodes) (not .Values.skipUpgradeCheck) }}
{{- include "highwater.merged" (list (include "highwater.checkJob" .) (.Values.merge).checkJob) }}
{{- end }}
