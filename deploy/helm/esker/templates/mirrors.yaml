{{- /* One Deployment of `esker mirror run` for each source cluster. Its pods share the partitions. */}}
{{- range $key, $mirror := .Values.mirrors }}
{{- $of := dict "root" $ "role" "mirror" }}
{{- $cluster := include "esker.name" $ }}
{{- $name := printf "%s-mirror-%s" $cluster $key }}
{{- $config := merge (dict) $mirror.config (dict "name" $key) | toToml }}
{{- if and $.Values.gateway.login (not $mirror.user) }}{{ fail (printf "mirrors.%s.user is required with gateway.login" $key) }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
data:
  mirror.toml: {{ $config | quote }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
spec:
  replicas: {{ hasKey $mirror "replicas" | ternary $mirror.replicas 1 }}
  selector:
    matchLabels: {{- include "esker.selector" $of | nindent 6 }}
      esker/mirror: {{ $key | quote }}
  template:
    metadata:
      labels: {{- include "esker.selector" $of | nindent 8 }}
        esker/mirror: {{ $key | quote }}
{{- with $.Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ sha256sum $config }}
    spec: {{- include "esker.pod" $ | nindent 6 }}
      containers:
        - name: mirror {{- include "esker.container" $ | nindent 10 }}
          # So that `kubectl exec ... -- esker mirror status mirror.toml` works.
          workingDir: /etc/esker/mirror
          args: [mirror, run, mirror.toml, --http, "{{ $.Values.listen }}:8080"]
          env:
            - { name: ESKER_SERVER, value: "{{ $cluster }}:4433" }
            - { name: ESKER_CA, value: /etc/esker/tls/ca.pem }
{{- with $mirror.user }}
            - { name: ESKER_USER, value: {{ quote . }} }
            - { name: ESKER_PASSWORD_FILE, value: /etc/esker/secret/esker-password }
{{- end }}
          ports:
            - { name: http, containerPort: 8080 }
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
          resources: {{- $mirror.resources | default (fromYaml "{requests: {cpu: 500m, memory: 512Mi}, limits: {memory: 1Gi}}") | toYaml | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/esker/mirror, readOnly: true }
            - { name: ca, mountPath: /etc/esker/tls, readOnly: true }
{{- if $mirror.secret }}
            - { name: secret, mountPath: /etc/esker/secret, readOnly: true }
{{- end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
        # Only the CA certificate, not the administrator's key.
        - name: ca
          secret:
            secretName: {{ $cluster }}-admin-tls
            items:
              - { key: {{ $.Values.tls.certManager | ternary "ca.crt" "ca.pem" }}, path: ca.pem }
{{- with $mirror.secret }}
        - { name: secret, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
{{- end }}
{{- end }}
