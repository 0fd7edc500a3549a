apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.nodes }}
  ordinals:
    start: 1
  # Start all nodes at once, because none is ready until a majority is running. Updates still restart one node
  # after another, and a node is ready only once its replicas have caught up.
  podManagementPolicy: Parallel
  # Gives the leaders time to move back before the next node stops. Kubernetes before 1.34 ignores this for parallel pods.
  minReadySeconds: 30
  selector:
    matchLabels: {{- include "highwater.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "highwater.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- range $name, $value := . }}
        {{ $name }}: {{ $value | quote }}
        {{- end }}
      {{- end }}
    spec:
      # Before a node stops, it takes a last checkpoint.
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 120 }}
      automountServiceAccountToken: false
      # A service called highwater would add variables such as HIGHWATER_PORT, which the node rejects as unknown settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "highwater.selector" . | nindent 14 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: highwater
          image: "{{ .Values.image }}:{{ .Values.tag | default .Chart.AppVersion }}"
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
              value: /etc/highwater/admin.toml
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
                  - may-stop
                  - --server=unix:/var/lib/highwater/admin.sock
                  - --timeout={{ .Values.stopWaitSeconds }}s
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
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/highwater}
            # Mount the whole folder, not single files, so that renewed certificates reach the running node.
            - {name: nodes, mountPath: /etc/highwater, readOnly: true}
      volumes:
        - name: nodes
          secret:
            secretName: {{ .Values.secret }}
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
