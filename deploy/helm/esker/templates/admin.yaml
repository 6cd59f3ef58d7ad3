{{- /* For people: the console, and every command by `kubectl exec deploy/NAME-admin -- esker ...`. */}}
{{- $of := dict "root" . "role" "admin" }}
{{- $name := include "esker.name" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-admin
  labels: {{- include "esker.labels" $of | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "esker.selector" $of | nindent 6 }}
  template:
    metadata:
      labels: {{- include "esker.selector" $of | nindent 8 }}
{{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
    spec: {{- include "esker.pod" . | nindent 6 }}
      containers:
        - name: admin {{- include "esker.container" . | nindent 10 }}
          # Here is ./tls with the administrator's certificate: whoever may start commands in this pod may do everything.
          workingDir: /var/lib/esker
          # On the pod's own loopback, which `kubectl port-forward` reaches.
          args: [console]
          env:
            - { name: ESKER_SERVER, value: "{{ $name }}:4433" }
            - { name: ESKER_METADATA, value: "{{ range $i, $voter := include "esker.voters" . | fromYamlArray }}{{ if $i }},{{ end }}{{ regexReplaceAll "^.*=" $voter "" }}{{ end }}" }
{{- with .Values.bucket.credentials }}
          # For `esker recover` and `esker bucket check`.
          envFrom:
            - secretRef: { name: {{ . }} }
{{- end }}
          resources:
            requests: { cpu: 10m, memory: 64Mi }
            limits: { memory: 512Mi }
          volumeMounts:
            - { name: admin, mountPath: /var/lib/esker/tls, readOnly: true }
{{- with (.Values.admin).extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {{- include "esker.admin.volume" . | nindent 10 }}
{{- with (.Values.admin).extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
