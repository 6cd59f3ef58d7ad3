{{- /* The cluster's birth. It may run again: what is there stays as it is. */}}
{{- $of := dict "root" . "role" "init" }}
{{- define "esker.init.pod" }}
metadata:
  labels: {{- include "esker.selector" (dict "root" . "role" "init") | nindent 4 }}
{{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- include "esker.pod" . | nindent 2 }}
  restartPolicy: OnFailure
  containers:
    - name: init {{- include "esker.container" . | nindent 6 }}
      workingDir: /var/lib/esker
      args:
        - cluster
        - init
        - --if-needed
        - --voters={{ include "esker.voters" . | fromYamlArray | join "," }}
        - --default-partitions={{ .Values.topics.partitions }}
{{- if .Values.topics.autoCreate }}
        - --auto-create-topics
{{- end }}
      resources:
        requests: { cpu: 10m, memory: 32Mi }
        limits: { memory: 128Mi }
      volumeMounts:
        - { name: admin, mountPath: /var/lib/esker/tls, readOnly: true }
  volumes:
    - {{- include "esker.admin.volume" . | nindent 6 }}
{{- end }}
{{- $pod := include "esker.init.pod" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # A job can't be changed, so that another one has another name. It is no hook: `helm install --wait` would wait for pods that
  # are ready only after it.
  name: {{ include "esker.name" . }}-init-{{ sha256sum $pod | trunc 8 }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
spec:
  # Disks and images may take their time.
  backoffLimit: 50
  template: {{- $pod | nindent 4 }}
