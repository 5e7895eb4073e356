{{- if ne .Values.disruptionBudget "none" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  {{- include "conclave.metadata" (list . "conclave.replicaLabels") | nindent 2 }}
spec:
  {{- if eq .Values.disruptionBudget "replica" }}
  maxUnavailable: 0
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "conclave.replicaLabels" . | nindent 6 }}
  {{- else }}
  {{- $founders := regexFindAll `(?m)^\s*\[\[\s*replicas\s*\]\]` .Values.genesis -1 | len }}
  {{- $replicas := .Values.namespaceReplicas | default $founders | default "" | required "namespaceReplicas is missing" }}
  # Kubernetes counts maxUnavailable from the Pods that exist, so an evicted one would not count until it is made again.
  minAvailable: {{ sub $replicas 1 }}
  selector:
    matchLabels: { app.kubernetes.io/name: conclave }
    # A Pod in maintenance is ready, but runs no replica.
    matchExpressions: [{ key: conclave/maintenance, operator: DoesNotExist }]
  {{- end }}
{{- end }}
