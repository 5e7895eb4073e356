{{/* The two names are also the jobs that the alerts expect. */}}
{{- define "conclave.replicaLabels" -}}
app.kubernetes.io/name: conclave
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "conclave.gatewayLabels" -}}
app.kubernetes.io/name: conclave-gateway
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/*
The labels and annotations of an object: the release, the name of its own labels, and optionally further labels and annotations.
`helm upgrade --reuse-values` lacks the values that an earlier chart did not have, so no template relies on their defaults.
*/}}
{{- define "conclave.metadata" -}}
{{- $root := index . 0 }}
{{- $more := concat (slice . 2) (list dict dict) }}
{{- $labels := include (index . 1) $root | fromYaml -}}
labels: {{ merge $labels (index $more 0 | default dict) ($root.Values.commonLabels | default dict) | toJson }}
annotations: {{ merge dict (index $more 1 | default dict) ($root.Values.commonAnnotations | default dict) | toJson }}
{{- end }}

{{/* Further items of a list. */}}
{{- define "conclave.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* Resources, with this request or limit on memory if they have neither. A default in values.yaml could contradict the other one. */}}
{{- define "conclave.resources" -}}
{{- $given := index . 0 | default dict | deepCopy }}
{{- if not (or ($given.requests).memory ($given.limits).memory) }}
{{- $given = merge $given (dict (index . 1) (dict "memory" (index . 2))) }}
{{- end }}
{{- toJson $given }}
{{- end }}

{{- define "conclave.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.podSecurityContext }}
securityContext: {{ toJson . }}
{{- else }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}
{{- end }}

{{- define "conclave.container" -}}
image: {{ required "image is missing; give the name of the image in your registry" .Values.image | quote }}
terminationMessagePolicy: FallbackToLogsOnError
{{- with .Values.securityContext }}
securityContext: {{ toJson . }}
{{- else }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}
{{- end }}

{{- define "conclave.replicaContainer" -}}
{{ include "conclave.container" . }}
resources: {{ include "conclave.resources" (list .Values.resources "requests" "2Gi") }}
env:
  - { name: CONCLAVE_HOME, value: /var/lib/conclave }
  - { name: CONCLAVE_SOURCE, value: /etc/conclave }
  - name: CONCLAVE_CLUSTER_VERSION
    value: {{ .Values.clusterVersion | default "" | required "clusterVersion is missing; give the one that `conclave status` shows, or 5 for a new cluster" | quote }}
  {{- if .Values.archiveSecret }}
  - { name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/conclave/archive-credentials }
  {{- end }}
  {{- range $key, $value := .Values.settings }}
  - { name: CONCLAVE_NODE_{{ upper $key }}, value: {{ quote $value }} }
  {{- end }}
  {{- include "conclave.items" .Values.extraEnv | indent 2 }}
volumeMounts:
  - { name: home, mountPath: /var/lib/conclave }
  - { name: source, mountPath: /etc/conclave, readOnly: true }
  - { name: tmp, mountPath: /tmp }
  {{- include "conclave.items" .Values.extraVolumeMounts | indent 2 }}
{{- end }}

{{- define "conclave.clusterFiles" -}}
{{- range $name, $sign := dict "genesis" "replica" "owner" "signature" "members" "{" }}
{{- $text := index $.Values $name }}
{{- if contains "PRIVATE KEY" $text }}
{{- fail (printf "%s is a private key, which must not go into a ConfigMap" $name) }}
{{- else if and $text (not (and (contains $sign $text) (contains "\"" $text))) }}
{{- fail (printf "%s is not the text of such a file; pass the file with --set-file" $name) }}
{{- end }}
{{- end -}}
genesis.toml: {{ required "genesis is missing; pass --set-file genesis=genesis.toml" .Values.genesis | quote }}
{{- with .Values.members }}
members.json: {{ quote . }}
{{- end }}
{{- end }}

{{- define "conclave.replicaService" -}}
# A replica becomes ready only after the others have reached it.
publishNotReadyAddresses: true
selector: {{- include "conclave.replicaLabels" . | nindent 2 }}
ports:
  - { name: peers, port: 27100, protocol: UDP }
  - { name: clients, port: 27101, protocol: UDP }
{{- end }}
