{{- if gt (len .Release.Name) 43 }}
{{- fail (printf "release: %s has more than 43 characters, too many for the labels of its pods" .Release.Name) }}
{{- end }}
apiVersion: v1
kind: Service
metadata: {{- include "matchengine.metadata" (dict "root" . "name" "nodes") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes become ready by reaching each other.
  publishNotReadyAddresses: true
  selector: {{- include "matchengine.release" . | nindent 4 }}
    matchengine/node: "true"
  ports: [{name: grpc, port: 50051}]
---
{{- $voter := dict "root" . "name" "voter" "values" .Values.voters }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "matchengine.metadata" $voter | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "matchengine.labels" $voter | nindent 6 }}
{{- range $part := list $voter (dict "root" . "name" "nonvoter" "values" .Values.nonvoters) }}
{{- if .values.replicas }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "matchengine.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $.Release.Name }}-nodes
  replicas: {{ .values.replicas }}
  # No pod is ready before a majority runs. Updates still go one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "matchengine.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "matchengine.labels" . | nindent 8 }}
        matchengine/node: "true"
    spec: {{- include "matchengine.pod" . | nindent 6 }}
      {{- if .values.spread }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "matchengine.labels" . | nindent 18 }}
      {{- end }}
      containers:
        - {{- include "matchengine.container" . | nindent 10 }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- include "matchengine.env" (dict "root" $ "tls" "/tls/$(POD)") | nindent 12 }}
          args:
            - node
            - --id=$(POD)
            - --address=$(POD).{{ include "matchengine.domain" $ }}
            - --listen=0.0.0.0:50051
            - --metrics=0.0.0.0:9101
            # Not the root of the volume, which has lost+found.
            - --data-dir=/data/node
            - --join=$(MATCHENGINE_ADDRESSES)
            - --engine={{ $.Values.engine }}
            - --log=json
            - {{ ternary "--tls=$(MATCHENGINE_TLS)" "--insecure" $.Values.tls }}
            {{- if eq .name "nonvoter" }}
            - --nonvoter
            {{- end }}
            {{- range .values.args }}
            - {{ quote . }}
            {{- end }}
          ports: [{name: grpc, containerPort: 50051}, {name: monitoring, containerPort: 9101}]
          {{- include "matchengine.probes" . | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /data}
      {{- if $.Values.tls }}
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        # The pods of a set have one template, so each sees the keys of all. A node may do everything anyway.
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              {{- range $number := until (int .values.replicas) }}
              {{- $pod := printf "%s-%s-%d" $.Release.Name $part.name $number }}
              - secret:
                  name: {{ $pod }}-tls
                  items:
                    {{- range list "ca.crt" "tls.crt" "tls.key" }}
                    - {key: {{ . }}, path: {{ $pod }}/{{ . }}}
                    {{- end }}
              {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ quote .values.storage }}}}
        {{- with .values.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
{{- end }}
{{- end }}
