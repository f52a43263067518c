{{/* The fields that all containers share. */}}
{{- define "starcite.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy | default "IfNotPresent" }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{/* The values of `backup` as JSON. An upgrade with --reuse-values lacks their defaults. */}}
{{- define "starcite.backup" -}}
{{- $resources := dict "requests" (dict "cpu" "100m" "memory" "256Mi") -}}
{{- $backup := dict "claimName" "" "times" (list "03:00") "keep" 1 "resources" $resources -}}
{{- range $name, $value := .Values.backup -}}
{{- $_ := set $backup $name $value -}}
{{- end -}}
{{- toJson $backup -}}
{{- end -}}
