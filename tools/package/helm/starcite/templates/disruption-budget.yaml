{{- /* With one node, a budget would either allow everything or block the drain of its host. */ -}}
{{- if gt (int .Values.replicas) 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "starcite.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "starcite.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "starcite.selector" . | nindent 6 }}
{{- end }}
