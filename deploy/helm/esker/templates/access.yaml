{{- $of := dict "root" . "role" "cluster" }}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "esker.serviceAccount" . }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
{{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
{{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if .Values.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "esker.name" . }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: esker
      app.kubernetes.io/instance: {{ .Release.Name }}
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: In, values: [metadata, bookie, gateway, mirror] }
  podMetricsEndpoints:
    - port: http
      # As deploy/alerts and deploy/grafana know them.
      relabelings:
        - { targetLabel: job, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], replacement: esker-$1 }
        - { targetLabel: cluster, replacement: {{ include "esker.name" . }} }
{{- end }}
