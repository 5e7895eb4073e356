apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "conclave.replicaLabels" . | nindent 4 }}
spec:
  clusterIP: None
  {{- include "conclave.replicaService" . | nindent 2 }}
{{- if .Values.external.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-external
  labels: {{- include "conclave.replicaLabels" . | nindent 4 }}
  annotations: {{ toJson .Values.external.annotations }}
spec:
  type: {{ .Values.external.type }}
  {{- if eq .Values.external.type "LoadBalancer" }}
  # The replica limits handshakes by their source address, so it has to see the real one.
  externalTrafficPolicy: Local
  {{- end }}
  {{- include "conclave.replicaService" . | nindent 2 }}
{{- end }}
