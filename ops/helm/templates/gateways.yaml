{{- $web := dict "root" . "name" "web" "values" .Values.web "port" 8080 "file" "--keys=/secret/web-keys.json" "encrypt" "--https" }}
{{- $fix := dict "root" . "name" "fix" "values" .Values.fix "port" 9878 "file" "--config=/secret/sessions.toml" "encrypt" "--client-tls" }}
{{- range list $web $fix }}
{{- if .values.replicas }}
{{- if not (or .values.clientTlsSecret .values.insecure) }}
{{- fail (printf "%[1]s.clientTlsSecret: without it, clients are not encrypted; %[1]s.insecure=true accepts that" .name) }}
{{- end }}
{{- if and (eq .name "fix") (not .values.secret) }}
{{- fail "fix.secret: name a secret with the file sessions.toml" }}
{{- end }}
{{- $tls := ternary (printf "%s-%s-tls" $.Release.Name .name) "" $.Values.tls }}
{{- $secrets := dict "tls" $tls "secret" .values.secret "client-tls" .values.clientTlsSecret }}
---
apiVersion: v1
kind: Service
metadata: {{- include "matchengine.metadata" . | nindent 2 }}
spec:
  type: {{ .values.service.type }}
  {{- if ne .values.service.type "ClusterIP" }}
  # Gateways limit clients by their addresses, which this keeps.
  externalTrafficPolicy: Local
  {{- end }}
  {{- if eq .name "web" }}
  # Any gateway can serve any request, but each counts limits separately.
  sessionAffinity: ClientIP
  {{- end }}
  selector: {{- include "matchengine.labels" . | nindent 4 }}
  ports: [{name: {{ .name }}, port: {{ .values.service.port }}, targetPort: {{ .name }}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "matchengine.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "matchengine.labels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "matchengine.metadata" . | nindent 2 }}
spec:
  replicas: {{ .values.replicas }}
  selector:
    matchLabels: {{- include "matchengine.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "matchengine.labels" . | nindent 8 }}
    spec: {{- include "matchengine.pod" . | nindent 6 }}
      containers:
        - {{- include "matchengine.container" . | nindent 10 }}
          env: {{- include "matchengine.env" . | nindent 12 }}
          args:
            - {{ .name }}
            - --listen=0.0.0.0:{{ .port }}
            - --probes=0.0.0.0:9101
            - {{ if .values.clientTlsSecret }}{{ .encrypt }}=/client-tls{{ else }}--insecure{{ end }}
            {{- if .values.secret }}
            - {{ .file }}
            {{- end }}
            {{- range .values.args }}
            - {{ quote . }}
            {{- end }}
          ports: [{name: {{ .name }}, containerPort: {{ .port }}}, {name: monitoring, containerPort: 9101}]
          {{- include "matchengine.probes" . | nindent 10 }}
          # The service sends clients here for a moment longer.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          volumeMounts: {{- include "matchengine.mounts" $secrets | indent 12 }}
      volumes: {{- include "matchengine.volumes" $secrets | indent 8 }}
{{- end }}
{{- end }}
