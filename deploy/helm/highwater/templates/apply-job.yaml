{{- /* Runs `highwater apply` with the files of the values. */}}
{{- define "highwater.applyJob" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "highwater.metadata" (list . "-apply") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # The Job stays after a success too, because its log says what has changed.
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # Without `helm --wait`, the Job runs while nodes restart. A second run finishes an interrupted one.
  backoffLimit: 1
  # `helm uninstall` leaves hooks behind.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "highwater.jobLabels" . | nindent 8 }}
    spec:
      {{- include "highwater.jobPod" . | nindent 6 }}
      initContainers:
        - name: wait
          {{- include "highwater.jobContainer" . | nindent 10 }}
          args: [cluster, status, --wait, healthy]
          env:
            - {name: HIGHWATER_PROFILE, value: /etc/highwater/admin.toml}
          volumeMounts:
            - {name: profile, mountPath: /etc/highwater, readOnly: true}
      containers:
        - name: apply
          {{- include "highwater.jobContainer" . | nindent 10 }}
          args:
            - apply
            {{- if .Values.apply.allowDestructive }}
            - --allow-destructive
            {{- end }}
            {{- range $name, $_ := .Values.apply.files }}
            - /apply/{{ $name }}
            {{- end }}
          env:
            - {name: HIGHWATER_PROFILE, value: /etc/highwater/admin.toml}
          volumeMounts:
            - {name: profile, mountPath: /etc/highwater, readOnly: true}
            - {name: files, mountPath: /apply, readOnly: true}
      volumes:
        - name: profile
          secret:
            secretName: {{ .Values.secret | quote }}
            defaultMode: 0440
            items:
              - {key: admin.toml, path: admin.toml}
        # One folder for both, because password_file is relative to the file that names it.
        - name: files
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: {{ .Release.Name }}-apply}
              {{- with .Values.apply.secret }}
              - secret: {name: {{ . | quote }}}
              {{- end }}
{{- end }}
{{- if and (.Values.apply).files (int .Values.nodes) }}
{{- include "highwater.merged" (list (include "highwater.applyJob" .) (.Values.merge).applyJob) }}
{{- end }}
