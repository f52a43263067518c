# For clients. It leads to ready pods only.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starcite.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "starcite.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "starcite.selector" . | nindent 4 }}
  ports:
    - {name: http, port: {{ .Values.service.port }}, targetPort: http}
---
# For the nodes and for collectors of metrics. It gives each pod a host name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starcite.name" . }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "starcite.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Pods must find each other before they are ready, and while they stop.
  publishNotReadyAddresses: true
  selector: {{- include "starcite.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: 4100, targetPort: peer}
    - {name: ops, port: 4001, targetPort: ops}
