{{- if .Values.gateway.enabled }}
{{- $name := printf "%s-gateway" .Release.Name }}
{{- $replicas := .Values.gateway.replicas | default 1 | int }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "conclave.metadata" (list . "conclave.gatewayLabels") | nindent 2 }}
data:
  {{- include "conclave.clusterFiles" . | nindent 2 }}
  client.toml: |
    genesis = "genesis.toml"
    session = "/tmp/session.json"
    {{- with .Values.gateway.publicPrefixes }}
    public_prefixes = {{ toJson . }}
    {{- end }}
---
# The gateway has its own Pod, which cannot read the replica's key and serves while the replica is down.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  {{- include "conclave.metadata" (list . "conclave.gatewayLabels") | nindent 2 }}
spec:
  replicas: {{ $replicas }}
  selector:
    matchLabels: {{- include "conclave.gatewayLabels" . | nindent 6 }}
  template:
    metadata:
      {{- include "conclave.metadata" (list . "conclave.gatewayLabels" .Values.podLabels .Values.podAnnotations) | nindent 6 }}
    spec:
      {{- include "conclave.pod" . | nindent 6 }}
      affinity: {{ .Values.gateway.affinity | default dict | toJson }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "conclave.gatewayLabels" . | nindent 14 }}
      containers:
        - name: gateway
          {{- include "conclave.container" . | nindent 10 }}
          command:
            - conclave
            - gateway
            - --listen={{ .Values.gateway.listenHost }}:2379
            - --listen-metrics={{ .Values.gateway.listenHost }}:2381
            - --advertise-client-url=https://{{ $name }}.{{ .Release.Namespace }}.svc:2379
            - --cert-file=/etc/tls/tls.crt
            - --key-file=/etc/tls/tls.key
            - --trusted-ca-file=/etc/tls/ca.crt
            {{- range .Values.gateway.options }}
            - {{ quote . }}
            {{- end }}
          env:
            - { name: CONCLAVE_HOME, value: /etc/conclave }
            - { name: CONCLAVE_PASSPHRASE_FILE, value: /etc/conclave/passphrase }
            {{- include "conclave.items" .Values.gateway.extraEnv | indent 12 }}
          resources: {{ include "conclave.resources" (list .Values.gateway.resources "limits" "512Mi") }}
          ports:
            - { name: etcd, containerPort: 2379 }
            - { name: http, containerPort: 2381 }
          {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
          # Connections keep coming until every node has heard that this Pod stops.
          lifecycle: { preStop: { sleep: { seconds: 5 } } }
          {{- end }}
          livenessProbe:
            httpGet: { path: /livez, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            timeoutSeconds: 5
          volumeMounts:
            - { name: home, mountPath: /etc/conclave, readOnly: true }
            - { name: tls, mountPath: /etc/tls, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- include "conclave.items" .Values.gateway.extraVolumeMounts | indent 12 }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: home
          projected:
            defaultMode: 288 # 0440
            sources:
              - configMap: { name: {{ $name }} }
              - secret:
                  name: {{ required "gateway.keySecret is missing; name the Secret that has a client's key" .Values.gateway.keySecret | quote }}
        - name: tls
          projected:
            defaultMode: 288
            sources:
              - secret:
                  name: {{ required "gateway.tlsSecret is missing; a gateway that other Pods reach needs mutual TLS" .Values.gateway.tlsSecret | quote }}
        {{- include "conclave.items" .Values.gateway.extraVolumes | indent 8 }}
{{- if gt $replicas 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "conclave.metadata" (list . "conclave.gatewayLabels") | nindent 2 }}
spec:
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "conclave.gatewayLabels" . | nindent 6 }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "conclave.metadata" (list . "conclave.gatewayLabels") | nindent 2 }}
spec:
  selector: {{- include "conclave.gatewayLabels" . | nindent 4 }}
  ports:
    - { name: etcd, port: 2379 }
{{- end }}
