{{- if .Values.secrets }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "starcite.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "starcite.labels" . | nindent 4 }}
type: Opaque
data:
  {{- range $variable, $value := .Values.secrets }}
  {{ $variable | quote }}: {{ b64enc $value | quote }}
  {{- end }}
{{- end }}
