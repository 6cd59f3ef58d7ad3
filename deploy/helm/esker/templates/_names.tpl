{{/* Names. Those of nodes are part of their certificates and of what they store. */}}

{{- define "esker.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "esker" $name) }}{{ $name = printf "%s-esker" $name }}{{ end -}}
{{- if gt (len $name) 40 }}{{ fail (printf "release name %q is too long: with %q it may have 40 characters" .Release.Name "-esker") }}{{ end -}}
{{- $name -}}
{{- end }}

{{/* Of all objects. The argument is a dict: root, role. */}}
{{- define "esker.labels" -}}
helm.sh/chart: {{ .root.Chart.Name }}-{{ .root.Chart.Version | replace "+" "_" }}
app.kubernetes.io/version: {{ .root.Values.image.tag | default .root.Chart.AppVersion | splitList "@" | first | trunc 63 | trimAll "-_." | quote }}
app.kubernetes.io/managed-by: {{ .root.Release.Service }}
{{ include "esker.selector" . }}
{{- end }}

{{- define "esker.selector" -}}
app.kubernetes.io/name: esker
app.kubernetes.io/instance: {{ .root.Release.Name }}
app.kubernetes.io/component: {{ .role }}
{{- end }}

{{/* Where a node's pod is found: POD.SERVICE.NAMESPACE.svc.DOMAIN without the pod. */}}
{{- define "esker.domain" -}}
{{ include "esker.name" .root }}-{{ .role }}.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{/* NAME=ADDRESS of each metadata node, as a YAML list. */}}
{{- define "esker.voters" -}}
{{- range $n := until (int .Values.metadata.replicas) }}
- {{ include "esker.name" $ }}-metadata-{{ $n }}={{ include "esker.name" $ }}-metadata-{{ $n }}.{{ include "esker.domain" (dict "root" $ "role" "metadata") }}:4441
{{- end }}
{{- end }}

{{- define "esker.serviceAccount" -}}
{{- if .Values.serviceAccount.create }}{{ .Values.serviceAccount.name | default (include "esker.name" .) }}{{ else }}{{ .Values.serviceAccount.name | default "default" }}{{ end -}}
{{- end }}

{{/* Changes with the chart's version and with any value. */}}
{{- define "esker.rollout" -}}
{{- list .Chart.Version .Chart.AppVersion .Values | toJson | sha256sum | trunc 16 -}}
{{- end }}

{{/* The most gateways that there will be. */}}
{{- define "esker.gateways" -}}
{{- if .Values.gateway.autoscaling.enabled }}{{ .Values.gateway.autoscaling.max }}{{ else }}{{ .Values.gateway.replicas }}{{ end -}}
{{- end }}

{{/* A gateway's name for clients outside, in its own environment. */}}
{{- define "esker.outside" -}}
{{- .Values.gateway.outside.host | replace "{n}" "$(POD_NUMBER)" | replace "{machine}" "$(MACHINE)" -}}
{{- end }}

{{/* What {machine} becomes in the gateways' certificate, as a JSON list. A wildcard matches one label, so each domain of node names needs its own. */}}
{{- define "esker.machines" -}}
{{- $outside := .Values.gateway.outside }}
{{- $domains := $outside.machineDomains | default list }}
{{- if and (not $domains) (or $outside.quic (not $outside.kafka.certificate)) }}
{{- range (lookup "v1" "Node" "" "").items }}
{{- $domains = append $domains (.metadata.name | splitList "." | rest | join ".") }}
{{- end }}
{{- end }}
{{- $wildcards := list "*" }}
{{- range compact $domains }}{{ $wildcards = append $wildcards (print "*." .) }}{{ end }}
{{- $wildcards | uniq | sortAlpha | toJson }}
{{- end }}

{{/* A quantity such as 100Gi, in bytes. */}}
{{- define "esker.bytes" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 "Ei" 1152921504606846976 }}
{{- mul (regexFind "^[0-9]+" . | int64) (get $units (regexFind "[A-Za-z]*$" .) | int64) }}
{{- end }}
