{{/* The name of all objects. Kubernetes appends 11 characters to it in a label of at most 63. */}}
{{- define "starcite.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "starcite" $name) -}}
{{- $name = printf "%s-starcite" $name -}}
{{- end -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
{{- $rule := "begin with a letter, and have at most 52 letters, digits and hyphens" -}}
{{- fail (printf "choose another release name: %s must %s" $name $rule) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "starcite.selector" -}}
app.kubernetes.io/name: starcite
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "starcite.labels" -}}
{{ include "starcite.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{- define "starcite.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (include "starcite.name" .) | quote -}}
{{- end -}}

{{/* CLUSTER_NODES. A pod keeps its name and its host name, but not its address. */}}
{{- define "starcite.nodes" -}}
{{- $name := include "starcite.name" . -}}
{{- $nodes := list -}}
{{- range until (int .Values.replicas) -}}
{{- $pod := printf "%s-%d" $name . -}}
{{- $nodes = append $nodes (printf "%s@%s.%s-peers.%s.svc" $pod $pod $name $.Release.Namespace) -}}
{{- end -}}
{{- join "," $nodes -}}
{{- end -}}
