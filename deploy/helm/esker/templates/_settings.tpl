{{/* The file of a role: settings of the chart, then those of the user. The argument is a dict: root, role. */}}

{{- define "esker.settings" -}}
{{- $own := include "esker.settings.own" . | fromYaml }}
{{- $values := get .root.Values .role }}
{{- $user := $values.settings }}
{{- range $key, $_ := $user }}
{{- if not (or (hasPrefix "node." $key) (hasPrefix (print $.role ".") $key)) }}
{{- fail (printf "%s.settings: %q is no key of this role: see `esker config show --role %s --all`" $.role $key $.role) }}
{{- end }}
{{- if or (hasKey $own $key) (regexMatch "\\.(node-name|advertised)$|^node\\.tls" $key) }}
{{- fail (printf "%s.settings: the chart itself says what %s is; see values.yaml for what takes its place" $.role $key) }}
{{- end }}
{{- end }}
{{- $defaults := ternary (include "esker.cache.settings" .root | fromYaml) dict (eq .role "gateway") }}
{{- range $key, $value := merge (dict) $own $user $defaults }}
{{ $key }} = {{ toRawJson $value }}
{{- end }}
{{- end }}

{{/* Size of a gateway's cache volume. Empty: there is no bucket, the cache is off, or `gateway.settings` configures it. */}}
{{- define "esker.cache.size" -}}
{{- $custom := regexMatch "gateway\\.objects\\.cache\\.[a-z.]*ssd" (keys .Values.gateway.settings | join " ") }}
{{- if and .Values.bucket.url (not $custom) }}{{ dig "cache" "size" "4Gi" .Values.gateway }}{{ end }}
{{- end }}

{{/* The cache takes 80 % of its volume: Kubernetes evicts a pod that exceeds the limit. */}}
{{- define "esker.cache.settings" -}}
{{- with include "esker.cache.size" . }}
{{- $mib := div (include "esker.bytes" .) 1048576 }}
gateway.objects.cache.ssd-dir: /var/cache/esker
gateway.objects.cache.tail.ssd: {{ div $mib 10 }}MiB
gateway.objects.cache.scan.ssd: {{ div (mul $mib 7) 10 }}MiB
{{- end }}
{{- end }}

{{- define "esker.settings.own" -}}
{{- $values := .root.Values }}
{{- $listen := $values.listen }}
node.http: "{{ $listen }}:8080"
{{- if ne .role "metadata" }}
node.metadata:
{{- range include "esker.voters" .root | fromYamlArray }}
  - {{ regexReplaceAll "^.*=" . "" }}
{{- end }}
{{- end }}
{{- if eq .role "metadata" }}
metadata.listen: "{{ $listen }}:4441"
metadata.data-dir: /var/lib/esker/disk/metadata
{{- else if eq .role "bookie" }}
bookie.listen: "{{ $listen }}:4451"
bookie.data-dir: /var/lib/esker/disk/bookie
{{- else }}
gateway.internal.listen: "{{ $listen }}:4434"
gateway.quic.listen: "{{ $listen }}:4433"
gateway.kafka.listen: "{{ $listen }}:9092"
{{- if $values.gateway.sharedAddress }}
gateway.kafka.shared-address: true
{{- end }}
{{- with $values.gateway.login }}
gateway.quic.login: {{ toJson . }}
gateway.kafka.login: {{ toJson . }}
{{- end }}
{{- with $values.gateway.outside }}
{{- if .enabled }}
gateway.listeners.outside.listen: "{{ $listen }}:9094"
gateway.listeners.outside.login: {{ toJson .kafka.login }}
{{- if .kafka.certificate }}
gateway.listeners.outside.cert: /etc/esker/outside/tls.crt
gateway.listeners.outside.key: /etc/esker/outside/tls.key
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $values.bucket.url (ne .role "bookie") }}
{{ .role }}.objects.url: {{ toRawJson $values.bucket.url }}
{{- end }}
{{- end }}

{{/* What differs from pod to pod. Text in quotes stays text, whatever it looks like. */}}
{{- define "esker.environment" -}}
{{- $values := .root.Values }}
{{- $key := upper .role }}
{{- $host := print "$(POD_NAME)." (include "esker.domain" .) }}
{{- $file := ternary "tls" "$(POD_NAME)" $values.tls.certManager }}
{{- $cert := printf "/etc/esker/tls/%s.%s" $file (ternary "crt" "pem" $values.tls.certManager) }}
- { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: ESKER_NODE__TLS__CA, value: /etc/esker/tls/{{ ternary "ca.crt" "ca.pem" $values.tls.certManager }} }
- { name: ESKER_NODE__TLS__CERT, value: {{ $cert }} }
- { name: ESKER_NODE__TLS__KEY, value: /etc/esker/tls/{{ $file }}.key }
- { name: ESKER_{{ $key }}__NODE_NAME, value: $(POD_NAME) }
{{- if ne .role "metadata" }}
{{- if not (hasKey (get $values .role).settings (print .role ".zone")) }}
# Pods have this label from Kubernetes 1.35 on; without it there are no zones.
- { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
- { name: ESKER_{{ $key }}__ZONE, value: '"$(ZONE)"' }
{{- end }}
{{- end }}
{{- if ne .role "gateway" }}
- { name: ESKER_{{ $key }}__ADVERTISED, value: "{{ $host }}:{{ ternary 4441 4451 (eq .role "metadata") }}" }
{{- else }}
{{- $outside := $values.gateway.outside }}
{{- with (($values.gateway.resources).requests).cpu }}
- { name: ESKER_CPU_REQUEST, value: {{ quote . }} }
{{- end }}
- { name: ESKER_GATEWAY__INTERNAL__ADVERTISED, value: "{{ $host }}:4434" }
- { name: ESKER_GATEWAY__QUIC__CERT, value: {{ $cert }} }
- { name: ESKER_GATEWAY__QUIC__KEY, value: /etc/esker/tls/{{ $file }}.key }
{{- if $values.gateway.sharedAddress }}
- { name: ESKER_GATEWAY__KAFKA__ADVERTISED, value: "{{ include "esker.name" .root }}.{{ .root.Release.Namespace }}.svc.{{ $values.clusterDomain }}:9092" }
{{- else }}
- { name: ESKER_GATEWAY__KAFKA__ADVERTISED, value: "{{ $host }}:9092" }
{{- end }}
{{- if $values.gateway.kafkaTls }}
- { name: ESKER_GATEWAY__KAFKA__CERT, value: {{ $cert }} }
- { name: ESKER_GATEWAY__KAFKA__KEY, value: /etc/esker/tls/{{ $file }}.key }
{{- end }}
{{- if $outside.enabled }}
- { name: POD_NUMBER, valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } } }
- { name: MACHINE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
- { name: ESKER_GATEWAY__LISTENERS__OUTSIDE__ADVERTISED, value: "{{ include "esker.outside" .root }}:{{ $outside.kafka.port }}" }
{{- if not $outside.kafka.certificate }}
- { name: ESKER_GATEWAY__LISTENERS__OUTSIDE__CERT, value: {{ $cert }} }
- { name: ESKER_GATEWAY__LISTENERS__OUTSIDE__KEY, value: /etc/esker/tls/{{ $file }}.key }
{{- end }}
{{- end }}
- { name: ESKER_GATEWAY__QUIC__ADVERTISED, value: '["{{ ternary (include "esker.outside" .root) $host (and $outside.enabled $outside.quic) }}:4433"]' }
{{- end }}
{{- end }}
