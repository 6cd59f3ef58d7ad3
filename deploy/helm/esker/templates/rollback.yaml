{{- /*
Blocks a rollback that would remove bookies or metadata nodes. Helm renders no template for a rollback, but it creates the hooks of
the target revision first. Each node has an immutable ConfigMap, and the hook has the name of the first node that its revision lacks.
Unlike a Job, this works with a broken image or cluster.
*/}}
{{- range $role, $fewest := dict "metadata" 1 "bookie" 3 }}
{{- $replicas := int (get $.Values $role).replicas }}
{{- range untilStep $fewest (int (add1 $replicas)) 1 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "esker.name" $ }}-{{ $role }}-{{ . }}-decommission-before-rollback
  labels: {{- include "esker.labels" (dict "root" $ "role" $role) | nindent 4 }}
{{- if eq . $replicas }}
  annotations:
    helm.sh/hook: pre-rollback
    # The default policy would delete the node's ConfigMap.
    helm.sh/hook-delete-policy: hook-succeeded
data: { node: absent }
{{- else }}
immutable: true
data: { node: present }
{{- end }}
{{- end }}
{{- end }}
