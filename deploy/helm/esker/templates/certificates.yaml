{{- /* By cert-manager: an authority for this cluster, unless there is an issuer, and a certificate for each role. */}}
{{- if .Values.tls.certManager }}
{{- $name := include "esker.name" . }}
{{- $issuer := .Values.tls.issuer }}
{{- if not $issuer }}
{{- $issuer = dict "name" (print $name "-ca") "kind" "Issuer" }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
spec:
  isCA: true
  commonName: Esker cluster {{ $name }}
  secretName: {{ $name }}-ca
  duration: 87600h
  # All nodes and clients trust this key.
  privateKey: { algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Never }
  issuerRef: { name: {{ $name }}-self, kind: Issuer }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
spec:
  ca: { secretName: {{ $name }}-ca }
{{- end }}
{{- range $role := list "metadata" "bookie" "gateway" "admin" }}
{{- $domain := include "esker.domain" (dict "root" $ "role" $role) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $role }}
spec:
  secretName: {{ $name }}-{{ $role }}-tls
  # Read again within 10 s of a change.
  duration: 2160h
  privateKey: { algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always }
  usages: [digital signature, server auth, client auth]
  issuerRef: {{- toYaml $issuer | nindent 4 }}
  # Who a node is. All pods of a role share a Secret, so that it has all their names.
  uris:
{{- if eq $role "admin" }}
    - esker://{{ $name }}/admin/admin
{{- else }}
{{- range $n := until (int $.Values.tls.nodes) }}
    - esker://{{ $name }}/{{ $role }}/{{ $name }}-{{ $role }}-{{ $n }}
{{- end }}
{{- end }}
{{- if eq $role "gateway" }}
  # By which clients reach gateways.
  dnsNames:
    - localhost
    - {{ $name }}
    - {{ $name }}.{{ $.Release.Namespace }}
    - {{ $name }}.{{ $.Release.Namespace }}.svc
    - {{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
    - "*.{{ $domain }}"
{{- with $.Values.gateway.outside }}
{{- if .enabled }}
{{- $host := .host }}
{{- $machines := list "*" }}
{{- if contains "{machine}" $host }}{{ $machines = include "esker.machines" $ | fromJsonArray }}{{ end }}
{{- range $n := until (ternary (int $.Values.tls.nodes) 1 (contains "{n}" $host)) }}
{{- range $machines }}
    - {{ $host | replace "{n}" (toString $n) | replace "{machine}" . | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
