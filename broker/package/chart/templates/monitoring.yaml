{{- $monitoring := .Values.monitoring }}
{{- $labels := merge (dict "app.kubernetes.io/name" .Release.Name) $monitoring.labels }}
{{- if $monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values:
          {{- range include "weir.sets" . | fromYamlArray }}
          - {{ .name }}
          {{- end }}
  endpoints:
    - port: admin
      # The alerts and the dashboard expect one job per cluster, with a name that starts with "weir".
      relabelings:
        - {action: replace, targetLabel: job, replacement: weir-{{ .Release.Namespace }}-{{ .Release.Name }}}
      {{- if .Values.security.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}.{{ .Release.Namespace }}.svc
        ca:
          {{- with .Values.security.tlsSecretName }}
          secret: {name: {{ . }}, key: ca.crt}
          {{- else }}
          secret: {name: {{ include "weir.secretName" . }}, key: ca.pem}
          {{- end }}
      basicAuth:
        username: {name: {{ $monitoring.credentialsSecretName }}, key: username}
        password: {name: {{ $monitoring.credentialsSecretName }}, key: password}
      {{- end }}
{{- end }}
{{- if $monitoring.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson $labels }}
spec:
  {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboard
  labels: {{ merge (dict "grafana_dashboard" "1") $labels | toJson }}
data:
  weir.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
