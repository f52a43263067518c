{{- /* An upgrade with --reuse-values lacks these values. */ -}}
{{- $monitoring := .Values.monitoring | default dict -}}
{{- $labels := merge (include "starcite.labels" . | fromYaml) ($monitoring.labels | default dict) -}}
{{- if $monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "starcite.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "starcite.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: ops
      interval: 15s
      relabelings:
        # A pod keeps its name, but not its address. Alerts need a node's series to continue.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if $monitoring.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "starcite.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
