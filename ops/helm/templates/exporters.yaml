{{- range $name := list "postgres" "kafka" }}
{{- with dict "root" $ "name" (printf "export-%s" $name) "values" (get $.Values $name) }}
{{- if .values.target }}
{{- $secrets := dict "tls" (ternary (printf "%s-export-tls" $.Release.Name) "" $.Values.tls) "secret" .values.secret }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "matchengine.metadata" . | nindent 2 }}
spec:
  # A target has one exporter at a time, and keeps its position.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "matchengine.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "matchengine.labels" . | nindent 8 }}
    spec: {{- include "matchengine.pod" . | nindent 6 }}
      containers:
        - {{- include "matchengine.container" . | nindent 10 }}
          env: {{- include "matchengine.env" . | nindent 12 }}
            {{- if and .values.secret (eq $name "postgres") }}
            - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: {{ quote .values.secret }}, key: password}}}
            {{- else if .values.secret }}
            - {name: MATCHENGINE_KAFKA_PROPERTIES, value: /secret/kafka.properties}
            {{- end }}
          args:
            - export
            - {{ $name }}
            - {{ quote .values.target }}
            - --probes=0.0.0.0:9101
            {{- with $.Values.acceptCluster }}
            - --accept-cluster={{ . }}
            {{- end }}
            {{- range .values.args }}
            - {{ quote . }}
            {{- end }}
          ports: [{name: monitoring, containerPort: 9101}]
          {{- include "matchengine.probes" . | nindent 10 }}
          volumeMounts: {{- include "matchengine.mounts" $secrets | indent 12 }}
      volumes: {{- include "matchengine.volumes" $secrets | indent 8 }}
{{- end }}
{{- end }}
{{- end }}
