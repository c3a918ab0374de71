{{- include "weir.validate" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {app.kubernetes.io/name: {{ .Release.Name }}}
data:
  {{- include "weir.settings" . | trim | nindent 2 }}
