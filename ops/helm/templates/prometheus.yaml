{{- $metadata := include "matchengine.metadata" (dict "root" . "name" "monitoring") | fromYaml }}
{{- $metadata = mergeOverwrite $metadata (dict "labels" .Values.prometheus.labels) }}
{{- if .Values.prometheus.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "matchengine.release" . | nindent 6 }}
      matchengine/node: "true"
  podMetricsEndpoints:
    - port: monitoring
      interval: 15s
      relabelings:
        # The rules and the dashboard take a job for a cluster, and an instance for a node, whatever its IP address.
        - {targetLabel: job, replacement: matchengine/{{ .Release.Namespace }}/{{ .Release.Name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- merge (dict "name" (printf "%s-export" .Release.Name)) $metadata | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "matchengine.release" . | nindent 6 }}
    matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [export-postgres, export-kafka]}]
  podMetricsEndpoints:
    - port: monitoring
      interval: 15s
      relabelings:
        # The rules tell exporters from nodes by the job. An instance keeps its name when its pod is replaced.
        - {targetLabel: job, replacement: matchengine-export/{{ .Release.Namespace }}/{{ .Release.Name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- merge (dict "name" (printf "%s-gateway" .Release.Name)) $metadata | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "matchengine.release" . | nindent 6 }}
    matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [web, fix]}]
  podMetricsEndpoints:
    - port: monitoring
      interval: 15s
      relabelings:
        - {targetLabel: job, replacement: matchengine-gateway/{{ .Release.Namespace }}/{{ .Release.Name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        # Pods get new names, so the rules notice by this label that no web or no FIX gateway is left.
        - {targetLabel: component, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]}
{{- end }}
{{- if .Values.prometheus.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- toYaml $metadata | nindent 2 }}
spec: {{- .Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
