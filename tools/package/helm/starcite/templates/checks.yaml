{{- /* Refuses values with which the pods would not start, or would lose their quorum. */ -}}
{{- $settings := .Values.settings | default dict -}}
{{- $secrets := .Values.secrets | default dict -}}

{{- if not .Values.image.repository -}}
{{- fail "set image.repository to where you pushed the image" -}}
{{- end -}}

{{- if not $settings.STARCITE_AUTH_MODE -}}
{{- fail "set settings.STARCITE_AUTH_MODE to jwt, or to none to give every client full access" -}}
{{- end -}}

{{- if and .Values.existingSecret $secrets -}}
{{- fail "set either existingSecret or secrets, not both" -}}
{{- end -}}

{{- $hasSecret := or .Values.existingSecret $secrets.SECRET_KEY_BASE -}}
{{- if and (gt (int .Values.replicas) 1) (not $hasSecret) -}}
{{- fail "three nodes need SECRET_KEY_BASE: set existingSecret or secrets.SECRET_KEY_BASE" -}}
{{- end -}}

{{- $reserved := list "PORT" "STARCITE_OPS_PORT" "STARCITE_PEER_PORT" "STARCITE_PEER_BIND" -}}
{{- $reserved = concat $reserved (list "NODE_NAME" "CLUSTER_NODES" "DNS_CLUSTER_QUERY") -}}
{{- $reserved = concat $reserved (list "STARCITE_DATA_DIR" "STARCITE_CORES") -}}
{{- range $reserved -}}
{{- if or (hasKey $settings .) (hasKey $secrets .) -}}
{{- fail (printf "remove %s from settings and secrets: the chart controls it" .) -}}
{{- end -}}
{{- end -}}

{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "starcite.name" .) -}}
{{- if gt (int (dig "spec" "replicas" 0 $running)) (int .Values.replicas) -}}
{{- $hint := "if kubectl scale has added pods, scale back first" -}}
{{- fail (printf "replicas cannot be lowered: the remaining node would have no quorum; %s" $hint) -}}
{{- end -}}
