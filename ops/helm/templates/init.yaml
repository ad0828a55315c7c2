{{- if and .Values.init .Release.IsInstall }}
{{- $values := pick .Values.voters "nodeSelector" "tolerations" }}
{{- $_ := set $values "resources" (dict "requests" (dict "cpu" "100m" "memory" "128Mi")) }}
{{- $part := dict "root" . "name" "init" "values" $values }}
{{- $secrets := dict "tls" (ternary (printf "%s-voter-0-tls" .Release.Name) "" .Values.tls) }}
# The only thing that founds a cluster. It is no hook: with --wait, a hook would wait for pods that wait for it.
apiVersion: batch/v1
kind: Job
metadata: {{- include "matchengine.metadata" $part | nindent 2 }}
spec:
  template:
    metadata:
      labels: {{- include "matchengine.labels" $part | nindent 8 }}
    spec: {{- include "matchengine.pod" $part | nindent 6 }}
      restartPolicy: OnFailure
      containers:
        - {{- include "matchengine.container" $part | nindent 10 }}
          env: {{- include "matchengine.env" $part | nindent 12 }}
          args: [cluster, init, --timeout=600]
          volumeMounts: {{- include "matchengine.mounts" $secrets | indent 12 }}
      volumes: {{- include "matchengine.volumes" $secrets | indent 8 }}
{{- end }}
