{{/* Most of these take a part of the release: a dict with the `root` context, its `name` and its `values`. */}}

{{- define "matchengine.release" -}}
app.kubernetes.io/name: matchengine
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "matchengine.labels" -}}
{{ include "matchengine.release" .root }}
app.kubernetes.io/component: {{ .name }}
{{- end }}

{{- define "matchengine.metadata" -}}
name: {{ .root.Release.Name }}-{{ .name }}
namespace: {{ .root.Release.Namespace | quote }}
labels: {{- include "matchengine.labels" . | nindent 2 }}
{{- end }}

{{/* What follows the name of a pod in its address. */}}
{{- define "matchengine.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:50051
{{- end }}

{{- define "matchengine.voters" -}}
{{- range $number := until (int .Values.voters.replicas) -}}
{{ if $number }},{{ end }}{{ $.Release.Name }}-voter-{{ $number }}.{{ include "matchengine.domain" $ }}
{{- end }}
{{- end }}

{{- define "matchengine.pod" -}}
automountServiceAccountToken: false
# Their variables would be taken for options if a service's name began with matchengine-node.
enableServiceLinks: false
# Members have full names. By default the search domains would be tried before each of them.
dnsConfig: {options: [{name: ndots, value: "4"}]}
imagePullSecrets: {{ toJson .root.Values.imagePullSecrets }}
nodeSelector: {{ toJson .values.nodeSelector }}
tolerations: {{ toJson .values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "matchengine.container" -}}
name: {{ .name }}
image: {{ required "image: name the one that you have built from ops/Containerfile" .root.Values.image | quote }}
command: [matchengine]
workingDir: /
resources: {{ toJson .values.resources }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* For every command in the pod, also those of `kubectl exec`; with the directory `tls`. */}}
{{- define "matchengine.env" -}}
- {name: MATCHENGINE_ADDRESSES, value: {{ include "matchengine.voters" .root | quote }}}
{{- if .root.Values.tls }}
- {name: MATCHENGINE_TLS, value: {{ default "/tls" .tls | quote }}}
{{- end }}
{{- end }}

{{- define "matchengine.probes" -}}
# A node reads its snapshot before it opens the port.
startupProbe: {httpGet: {path: /livez, port: monitoring}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 300}
livenessProbe: {httpGet: {path: /livez, port: monitoring}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
readinessProbe: {httpGet: {path: /readyz, port: monitoring}, periodSeconds: 5, timeoutSeconds: 3, failureThreshold: 3}
{{- end }}

{{/* These two take a dict from directories to secrets, and leave out those without one. */}}
{{- define "matchengine.mounts" -}}
{{- range $directory, $secret := . }}{{ if $secret }}
- {name: {{ $directory }}, mountPath: /{{ $directory }}, readOnly: true}
{{- end }}{{ end }}
{{- end }}

{{- define "matchengine.volumes" -}}
{{- range $directory, $secret := . }}{{ if $secret }}
- {name: {{ $directory }}, secret: {secretName: {{ quote $secret }}, defaultMode: 0440}}
{{- end }}{{ end }}
{{- end }}
