{{- define "highwater.statefulSet" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "highwater.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ int .Values.nodes }}
  ordinals:
    start: 1
  # Start all nodes at once, because none is ready until a majority is running. Updates still restart one node
  # after another, and a node is ready only once its replicas have caught up.
  podManagementPolicy: Parallel
  # Gives the leaders time to move back before the next node stops. Kubernetes before 1.34 ignores this for parallel pods.
  minReadySeconds: 30
  selector:
    matchLabels: {{- include "highwater.selector" . | nindent 6 }}
  # Nothing in here may depend on the number of nodes, or adding a node would restart all others.
  template:
    metadata:
      labels: {{- include "highwater.labels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: highwater
        {{- include "highwater.strings" .Values.podAnnotations | nindent 8 }}
    spec:
      {{- include "highwater.pod" . | nindent 6 }}
      {{- include "highwater.placement" . | nindent 6 }}
      serviceAccountName: {{ (.Values.serviceAccount).name | default .Release.Name | quote }}
      # Before a node stops, it takes a last checkpoint.
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 120 }}
      initContainers:
        - name: copy
          {{- include "highwater.copier" (list . "once") | nindent 10 }}
      containers:
        - name: highwater
          {{- include "highwater.container" . | nindent 10 }}
          args: [serve, --config, /etc/highwater/node-$(NODE).toml]
          {{- with .Values.envSecret }}
          envFrom:
            - secretRef:
                name: {{ . | quote }}
          {{- end }}
          env:
            - name: NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # For the command line in this container.
            - name: HIGHWATER_PROFILE
              value: /etc/highwater/profile.toml
            {{- include "highwater.settings" . | nindent 12 }}
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: http, containerPort: 7402}
            - {name: kafka, containerPort: 9092}
            - {name: kafka-external, containerPort: 9094}
            - {name: amqp, containerPort: 5672}
            - {name: management, containerPort: 15672}
          lifecycle:
            preStop:
              exec:
                command:
                  - /highwater
                  - node
                  - prepare-stop
                  - --server=unix:/var/lib/highwater/admin.sock
                  - --timeout={{ int .Values.stopWaitSeconds }}s
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          # A node that is recovering a long journal is alive but not ready yet.
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/highwater}
            - {name: own-files, mountPath: /etc/highwater, readOnly: true}
        # Brings renewed certificates to the running node. An init container can keep running only from Kubernetes 1.29 on.
        - name: copier
          {{- include "highwater.copier" (list . "watch") | nindent 10 }}
      volumes:
        # In memory, so that the key never reaches the machine's disk.
        - name: own-files
          emptyDir: {medium: Memory, sizeLimit: 4Mi}
        - name: nodes
          secret:
            secretName: {{ .Values.secret | quote }}
            defaultMode: 0440
  # Immutable: even one more label would make the upgrade of every installed release fail.
  volumeClaimTemplates:
    # The API server fills in these two fields if they are missing, which Argo CD reports as a difference.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
{{- end }}
{{- include "highwater.merged" (list (include "highwater.statefulSet" .) (.Values.merge).statefulSet) }}
