apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  {{- include "conclave.metadata" (list . "conclave.replicaLabels") | nindent 2 }}
data:
  {{- include "conclave.clusterFiles" . | nindent 2 }}
  {{- with .Values.owner }}
  owner.join: {{ quote . }}
  {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  {{- include "conclave.metadata" (list . "conclave.replicaLabels") | nindent 2 }}
spec:
  replicas: 1
  serviceName: {{ .Release.Name }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "conclave.replicaLabels" . | nindent 6 }}
  template:
    metadata:
      {{- $labels := merge dict (.Values.podLabels | default dict) }}
      {{- if .Values.maintenance }}{{ $_ := set $labels "conclave/maintenance" "true" }}{{ end }}
      {{- include "conclave.metadata" (list . "conclave.replicaLabels" $labels .Values.podAnnotations) | nindent 6 }}
    spec:
      {{- include "conclave.pod" . | nindent 6 }}
      affinity: {{ toJson .Values.affinity }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: conclave }
      # A replica that stops flushes its ledger.
      terminationGracePeriodSeconds: 300
      {{- if .Values.awaitFirstStart }}
      initContainers:
        - name: prepare
          command: [conclave-node, prepare, --wait]
          {{- include "conclave.replicaContainer" . | nindent 10 }}
      {{- end }}
      containers:
        - name: replica
          command: [conclave-node, {{ if .Values.maintenance }}repair, wait{{ else }}start{{ end }}]
          {{- include "conclave.replicaContainer" . | nindent 10 }}
          ports:
            - { name: peers, containerPort: 27100, protocol: UDP }
            - { name: clients, containerPort: 27101, protocol: UDP }
            - { name: http, containerPort: 27102 }
          {{- if not .Values.maintenance }}
          livenessProbe:
            httpGet: { path: /livez, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            timeoutSeconds: 5
          {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: source
          projected:
            defaultMode: 288 # 0440
            sources:
              - configMap: { name: {{ .Release.Name }} }
              - secret:
                  name: {{ required "keySecret is missing; name the Secret that has the replica's key" .Values.keySecret | quote }}
              {{- with .Values.archiveSecret }}
              - secret:
                  name: {{ quote . }}
                  items: [{ key: archive-credentials, path: archive-credentials }]
              {{- end }}
        {{- include "conclave.items" .Values.extraVolumes | indent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: home
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ quote .Values.storage.size }} }
