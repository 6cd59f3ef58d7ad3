{{- /* Replaces outdated pods, and stops a ready one only while all others of its role are available. */}}
{{- if eq .Values.updates "RollingUpdate" }}
{{- $of := dict "root" . "role" "roller" }}
{{- $name := print (include "esker.name" .) "-roller" }}
{{- $sets := list }}
{{- $pods := list }}
{{- range $role, $count := dict "metadata" .Values.metadata.replicas "bookie" .Values.bookie.replicas "gateway" (include "esker.gateways" .) }}
{{- $set := printf "%s-%s" (include "esker.name" $) $role }}
{{- $sets = append $sets $set }}
{{- range until (int (max $count $.Values.tls.nodes)) }}{{ $pods = append $pods (printf "%s-%d" $set .) }}{{ end }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: {{ toJson $sets }} }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - { apiGroups: [""], resources: [pods], verbs: [delete], resourceNames: {{ toJson $pods }} }
  - { apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson $pods }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }} }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
spec:
  replicas: 1
  # The pod becomes ready when the roll is complete, so that `helm upgrade --wait` waits for that.
  progressDeadlineSeconds: 7200
  selector:
    matchLabels: {{- include "esker.selector" $of | nindent 6 }}
  template:
    metadata:
      labels: {{- include "esker.selector" $of | nindent 8 }}
{{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
    spec: {{- omit (include "esker.pod" . | fromYaml) "serviceAccountName" "automountServiceAccountToken" | toYaml | nindent 6 }}
      serviceAccountName: {{ $name }}
      containers:
        - name: roller {{- include "esker.container" . | nindent 10 }}
          args: [roll-pods, {{ join ", " $sets }}, --rollout={{ include "esker.rollout" . }}, "--http={{ .Values.listen }}:8080"]
          env:
            # The default is a thread for each core of the Kubernetes node.
            - { name: TOKIO_WORKER_THREADS, value: "1" }
          ports:
            - { name: http, containerPort: 8080 }
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 256Mi }
{{- end }}
