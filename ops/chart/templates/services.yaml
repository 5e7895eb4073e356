apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  {{- include "conclave.metadata" (list . "conclave.replicaLabels") | nindent 2 }}
spec:
  clusterIP: None
  {{- include "conclave.replicaService" . | nindent 2 }}
{{- if .Values.external.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-external
  {{- include "conclave.metadata" (list . "conclave.replicaLabels" dict .Values.external.annotations) | nindent 2 }}
spec:
  type: {{ .Values.external.type }}
  {{- if eq .Values.external.type "LoadBalancer" }}
  # The replica limits handshakes by their source address, so it has to see the real one.
  externalTrafficPolicy: Local
  {{- end }}
  {{- include "conclave.replicaService" . | nindent 2 }}
{{- end }}
