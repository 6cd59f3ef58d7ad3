{{- /* The ways to gateways, and how many there are. */}}
{{- $of := dict "root" . "role" "gateway" }}
{{- $name := include "esker.name" . }}
{{- $outside := .Values.gateway.outside }}
# The bootstrap address inside Kubernetes. With gateway.sharedAddress, Kafka clients use no other.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
spec:
  selector: {{- include "esker.selector" $of | nindent 4 }}
  ports:
    - { name: quic, port: 4433, protocol: UDP }
    - { name: kafka, port: 9092 }
{{- if .Values.gateway.sharedAddress }}
{{- if semverCompare "<1.31.0-0" .Capabilities.KubeVersion.Version }}
{{- fail "gateway.sharedAddress requires Kubernetes 1.31: an older Service cannot prefer the client's zone" }}
{{- end }}
  trafficDistribution: PreferClose
{{- end }}
{{- with .Values.gateway.autoscaling }}
{{- if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "esker.labels" $of | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }}-gateway }
  minReplicas: {{ .min }}
  maxReplicas: {{ .max }}
  metrics:
    - type: Resource
      resource: { name: cpu, target: { type: Utilization, averageUtilization: {{ .cpu }} } }
  behavior:
    # Each step moves partitions, so that a short lull is no reason.
    scaleDown:
      stabilizationWindowSeconds: 600
      policies: [{ type: Pods, value: 1, periodSeconds: 120 }]
{{- end }}
{{- end }}
{{- if and (contains "oauthbearer" (join " " .Values.gateway.login | lower)) (not .Values.gateway.kafkaTls) }}
{{- fail "gateway.login: oauthbearer requires TLS: set gateway.kafkaTls=true" }}
{{- end }}
{{- $mechanisms := concat .Values.gateway.login (ternary $outside.kafka.login list $outside.enabled) }}
{{- if and (contains "oauthbearer" (join " " $mechanisms | lower)) (not (hasKey .Values.gateway.settings "gateway.tokens.keys")) }}
{{- fail "oauthbearer requires gateway.tokens.keys, gateway.tokens.issuer and gateway.tokens.audience in gateway.settings" }}
{{- end }}
{{- if $outside.enabled }}
{{- if and $outside.quic (not .Values.gateway.login) }}
{{- fail "gateway.outside.quic: without a login whoever comes from outside may do everything: set gateway.login, such as [scram-sha-512]" }}
{{- end }}
{{- if not $outside.host }}
{{- fail "gateway.outside.host: say by which name each gateway is reached from outside, such as gateway-{n}.mq.example.com" }}
{{- end }}
{{- $word := ternary "{n}" "{machine}" (eq $outside.type "LoadBalancer") }}
{{- if not (contains $word $outside.host) }}
{{- fail (printf "gateway.outside.host: each gateway needs a name of its own: put %s into %q" $word $outside.host) }}
{{- end }}
{{- if eq $outside.type "LoadBalancer" }}
{{- range $n := until (int (include "esker.gateways" .)) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-outside-{{ $n }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $outside.host | replace "{n}" (toString $n) }}
{{- with $outside.annotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  type: LoadBalancer
  # Rules and logs tell the client's own address.
  externalTrafficPolicy: Local
{{- with $outside.sourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
{{- end }}
  selector: {{- include "esker.selector" $of | nindent 4 }}
    apps.kubernetes.io/pod-index: {{ $n | quote }}
  ports:
    - { name: kafka, port: {{ $outside.kafka.port }}, targetPort: outside }
{{- if $outside.quic }}
    - { name: quic, port: 4433, protocol: UDP }
{{- end }}
{{- end }}
{{- end }}
{{- end }}
