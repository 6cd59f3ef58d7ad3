{{- /* Metadata nodes, bookies and gateways: settings, names, pods, and how many may be away. */}}
{{- $ports := dict "metadata" (dict "internal" 4441) "bookie" (dict "internal" 4451) "gateway" (dict "internal" 4434 "kafka" 9092) }}
{{- $outside := .Values.gateway.outside }}
{{- range $role, $tcp := $ports }}
{{- $of := dict "root" $ "role" $role }}
{{- $name := printf "%s-%s" (include "esker.name" $) $role }}
{{- $values := get $.Values $role }}
{{- $scaled := and (eq $role "gateway") $values.autoscaling.enabled }}
{{- if and $.Values.tls.certManager (gt (int (ternary (include "esker.gateways" $) $values.replicas (eq $role "gateway"))) (int $.Values.tls.nodes)) }}
{{- fail (printf "tls.nodes is %v: certificates are for fewer nodes than there are of %s" $.Values.tls.nodes $role) }}
{{- end }}
{{- /* Empty at the first install and with `helm template`. */}}
{{- $live := (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name).spec | default dict }}
{{- range $live.volumeClaimTemplates }}
{{- $size := .spec.resources.requests.storage }}
{{- if ne (include "esker.bytes" $size) (include "esker.bytes" $values.disk.size) }}
{{- fail (printf "%s.disk.size is %s, but StatefulSet %s has %s and Kubernetes cannot change it in place: resize its PersistentVolumeClaims, run `kubectl -n %s delete statefulset %s --cascade=orphan` (the pods keep running), then upgrade again" $role $values.disk.size $name $size $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- /* Kubernetes stops all removed pods at once. The cluster tolerates the loss of one bookie, but an earlier removal leaves its claim. */}}
{{- $removed := untilStep (int $values.replicas) (int $live.replicas) 1 }}
{{- $earlier := and $removed (eq $role "bookie") (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "disk-%s-%v" $name $live.replicas)) }}
{{- if or (eq $role "metadata") $earlier (and (eq $role "bookie") (gt (len $removed) 1)) }}
{{- range $removed }}
{{- $pod := printf "%s-%d" $name . }}
{{- if not (has $pod ($.Values.decommissioned | default list)) }}
{{- $command := printf (ternary "metadata remove %s" "bookie drain %s --wait" (eq $role "metadata")) $pod }}
{{- fail (printf "lowering %s.replicas from %v to %v can take a quorum down: run `esker %s`, then add %s to the value `decommissioned`" $role $live.replicas $values.replicas $command $pod) }}
{{- end }}
{{- end }}
{{- end }}
{{- $cache := ternary (include "esker.cache.size" $) "" (eq $role "gateway") }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
data:
  {{ $role }}.toml: | {{- include "esker.settings" $of | trim | nindent 4 }}
---
# Gives each pod a name of its own.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
spec:
  clusterIP: None
  # They find each other before they are ready: without that none would be.
  publishNotReadyAddresses: true
  selector: {{- include "esker.selector" $of | nindent 4 }}
  ports:
{{- range $port, $number := $tcp }}
    - { name: {{ $port }}, port: {{ $number }} }
{{- end }}
{{- if eq $role "gateway" }}
    - { name: quic, port: 4433, protocol: UDP }
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "esker.selector" $of | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "esker.labels" $of | nindent 4 }}
{{- if eq $.Values.updates "RollingUpdate" }}
  annotations:
    esker/rollout: {{ include "esker.rollout" $ | quote }}
{{- end }}
spec:
  serviceName: {{ $name }}
{{- if not $scaled }}
  replicas: {{ $values.replicas }}
{{- else if $live }}
  # The autoscaler's current count. Without this field, enabling autoscaling would reset the count to 1.
  replicas: {{ $live.replicas }}
{{- end }}
  # A quorum is ready only when most of it runs.
  podManagementPolicy: Parallel
  # With Parallel, Kubernetes' rolling update can stop a pod while another one is down. roller.yaml replaces it.
  updateStrategy: { type: OnDelete }
  # Time for partitions and copies to settle before the next one.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "esker.selector" $of | nindent 6 }}
  template:
    metadata:
      labels: {{- include "esker.selector" $of | nindent 8 }}
{{- with $.Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        esker/settings: {{ include "esker.settings" $of | sha256sum | trunc 16 | quote }}
    spec: {{- include "esker.pod" $ | nindent 6 }}
      # A gateway hands its partitions over first, for up to 30 s.
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
{{- range $key, $when := dict "topology.kubernetes.io/zone" $.Values.spread.zones "kubernetes.io/hostname" $.Values.spread.machines }}
        - maxSkew: 1
          topologyKey: {{ $key }}
          whenUnsatisfiable: {{ $when }}
          labelSelector:
            matchLabels: {{- include "esker.selector" $of | nindent 14 }}
{{- end }}
{{- if and (ne $role "gateway") (eq $.Values.spread.machines "DoNotSchedule") }}
      # An even spread still puts two of three replicas on one Kubernetes node if there are only two nodes.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "esker.selector" $of | nindent 18 }}
{{- end }}
{{- /* `helm upgrade --reuse-values` does not add the defaults of new values. */}}
{{- with dig "dnsCacheSeconds" 30 $.Values.AsMap | int }}
      # A new pod has a new IP address. It starts only when no DNS cache holds the old one. The final dot bypasses /etc/hosts.
      initContainers:
        - name: wait-for-dns {{- include "esker.container" $ | nindent 10 }}
          args: [wait-for-dns, "$(POD_NAME).{{ include "esker.domain" $of }}.", --cache-seconds={{ . }}]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          resources: {{- toYaml $values.resources | nindent 12 }}
{{- end }}
      containers:
        - name: {{ $role }} {{- include "esker.container" $ | nindent 10 }}
          args: [{{ $role }}, --config, /etc/esker/settings/{{ $role }}.toml]
          env: {{- include "esker.environment" $of | trim | nindent 12 }}
{{- if and $.Values.bucket.credentials (ne $role "bookie") }}
          envFrom:
            - secretRef: { name: {{ $.Values.bucket.credentials }} }
{{- end }}
          ports:
            - { name: http, containerPort: 8080 }
{{- range $port, $number := $tcp }}
            - { name: {{ $port }}, containerPort: {{ $number }} }
{{- end }}
{{- if eq $role "gateway" }}
{{- $onHost := and $outside.enabled (eq $outside.type "HostPort") }}
            - { name: quic, containerPort: 4433, protocol: UDP {{- if and $onHost $outside.quic }}, hostPort: 4433 {{- end }} }
{{- if $outside.enabled }}
            - { name: outside, containerPort: 9094 {{- if $onHost }}, hostPort: {{ $outside.kafka.port }} {{- end }} }
{{- end }}
{{- end }}
          # It lives: told from the first moment to the last by a thread of its own, whatever the node waits for.
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # It can do its own work, however the others are.
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources: {{- toYaml $values.resources | nindent 12 }}
          volumeMounts:
            - { name: settings, mountPath: /etc/esker/settings, readOnly: true }
            - { name: tls, mountPath: /etc/esker/tls, readOnly: true }
{{- if ne $role "gateway" }}
            - { name: disk, mountPath: /var/lib/esker/disk }
{{- else if and $outside.enabled $outside.kafka.certificate }}
            - { name: outside, mountPath: /etc/esker/outside, readOnly: true }
{{- end }}
{{- if $cache }}
            - { name: cache, mountPath: /var/cache/esker }
{{- end }}
{{- with $values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: settings
          configMap: { name: {{ $name }} }
        - name: tls
          secret: { secretName: {{ $name }}-tls, defaultMode: 0440 }
{{- if and (eq $role "gateway") $outside.enabled $outside.kafka.certificate }}
        - name: outside
          secret: { secretName: {{ $outside.kafka.certificate }}, defaultMode: 0440 }
{{- end }}
{{- with $cache }}
        - name: cache
          emptyDir: { sizeLimit: {{ . }} }
{{- end }}
{{- with $values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- if ne $role "gateway" }}
  # Disks stay when the chart is removed or has fewer nodes.
  volumeClaimTemplates:
    - metadata:
        name: disk
      spec:
        accessModes: [ReadWriteOnce]
{{- with $values.disk.storageClass }}
        storageClassName: {{ . }}
{{- end }}
        resources:
          requests: { storage: {{ $values.disk.size }} }
{{- end }}
{{- end }}
