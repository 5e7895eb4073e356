{{- if ne .Values.disruptionBudget "none" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "conclave.replicaLabels" . | nindent 4 }}
spec:
  {{- if eq .Values.disruptionBudget "replica" }}
  maxUnavailable: 0
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "conclave.replicaLabels" . | nindent 6 }}
  {{- else }}
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: conclave }
  {{- end }}
{{- end }}
