{{- $name := include "starcite.name" . -}}
{{- $settings := .Values.settings | default dict -}}
{{- $backup := include "starcite.backup" . | fromJson -}}
{{- $hasSchedule := and $backup.claimName $backup.times (not .Values.maintenance) -}}
{{- $drainMs := int ($settings.STARCITE_SHUTDOWN_DRAIN_TIMEOUT_MS | default 30000) -}}
{{- /* An upgrade with --reuse-values lacks userId. toJson writes no exponent. */ -}}
{{- $user := .Values.userId | default 999 | toJson | trimAll "\"" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "starcite.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No pod is ready before it has found the others, so all must start together.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # Without a partition, a pod that is deleted during an update returns with its old settings.
    # One node could then never grow to three.
    rollingUpdate:
      partition: 0
  minReadySeconds: {{ .Values.endpointDelaySeconds }}
  selector:
    matchLabels: {{- include "starcite.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "starcite.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # The server reads its secrets at its start, so a change must restart the pods.
        checksum/secrets: {{ toJson .Values.secrets | sha256sum | quote }}
        {{- if $hasSchedule }}
        kubectl.kubernetes.io/default-container: starcite
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "starcite.serviceAccount" . }}
      automountServiceAccountToken: false
      # A Service named starcite would add variables that begin like the server's own.
      enableServiceLinks: false
      # A stop can take the drain timeout twice: for leaderships, then for open requests.
      terminationGracePeriodSeconds: {{ add .Values.endpointDelaySeconds (div $drainMs 500) 30 }}
      securityContext:
        runAsNonRoot: true
        {{- if ne $user "auto" }}
        runAsUser: {{ $user }}
        runAsGroup: {{ $user }}
        fsGroup: {{ $user }}
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        {{- if .Values.maintenance }}
        # With this name, `kubectl exec -c maintenance` cannot reach a running server's files.
        # Without the port `http`, the Service sends no client here.
        - name: maintenance
          command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
        {{- else }}
        - name: starcite
          args: [serve]
          ports:
            - {name: http, containerPort: 4000}
            - {name: ops, containerPort: 4001}
            - {name: peer, containerPort: 4100}
          # The server is live while it reads its log, and while it waits for the other nodes.
          startupProbe:
            httpGet: {path: /health/live, port: ops}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /health/live, port: ops}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/health/ready?full=ok", port: ops}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            # Services send new connections to a deleted pod until they notice the deletion.
            preStop:
              exec:
                command: [sleep, {{ .Values.endpointDelaySeconds | quote }}]
        {{- end }}
          {{- include "starcite.container" . | nindent 10 }}
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            # DNS can still have the pod's previous address, or none yet.
            - name: STARCITE_PEER_BIND
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            # Also for one node: a pod that `kubectl scale` adds is not listed, so it refuses to
            # start. Without the list it would create a second cluster behind the same Service.
            - {name: CLUSTER_NODES, value: {{ include "starcite.nodes" . | quote }}}
            - {name: STARCITE_DATA_DIR, value: /data}
            - {name: STARCITE_OPS_PORT, value: "4001"}
            - {name: STARCITE_CORES, value: {{ .Values.cores | quote }}}
            {{- range $variable, $value := $settings }}
            - name: {{ $variable | quote }}
              {{- /* toJson writes a large number without an exponent. */}}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
            {{- end }}
          {{- if or .Values.existingSecret .Values.secrets }}
          envFrom:
            - secretRef:
                name: {{ .Values.existingSecret | default $name | quote }}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if $backup.claimName }}
            - {name: starcite-backups, mountPath: /backups}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- if $hasSchedule }}
        - name: starcite-backup
          {{- include "starcite.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - | {{- .Files.Get "files/backup.sh" | trim | nindent 14 }}
            - backup
          args: {{ concat (list "/backups/$(NODE_NAME)" (toJson $backup.keep)) $backup.times | toJson }}
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: STARCITE_DATA_DIR, value: /data}
          # This probe only reports, as an event and in the kubelet's metrics. It never reaches its
          # threshold, because a restart would make the pod unready.
          livenessProbe:
            exec:
              command:
                - sh
                - -c
                - | {{- .Files.Get "files/check-backup.sh" | trim | nindent 18 }}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 2147483647
          resources: {{- toYaml $backup.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data, readOnly: true}
            - {name: starcite-backups, mountPath: /backups}
            - {name: starcite-backup-state, mountPath: /run/backup}
        {{- end }}
      {{- if or $backup.claimName .Values.extraVolumes }}
      volumes:
        {{- if $backup.claimName }}
        - name: starcite-backups
          persistentVolumeClaim: {claimName: {{ $backup.claimName | quote }}}
        {{- end }}
        {{- if $hasSchedule }}
        - name: starcite-backup-state
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread.hosts "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "starcite.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "starcite.selector" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          {{- if eq .Values.spread.zones "required" }}
          whenUnsatisfiable: DoNotSchedule
          # Without this, a cluster with one zone would satisfy the constraint.
          minDomains: {{ .Values.replicas }}
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          labelSelector:
            matchLabels: {{- include "starcite.selector" . | nindent 14 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
  # Never fill one of these volumes from a snapshot: the node would forget acknowledged events.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
