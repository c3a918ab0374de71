apiVersion: v1
kind: Service
metadata:
  # The bootstrap address. Clients then connect to each broker by its own name.
  name: {{ .Release.Name }}
  labels: {app.kubernetes.io/name: {{ .Release.Name }}}
spec:
  selector: {app.kubernetes.io/name: {{ .Release.Name }}}
  ports:
    - {name: kafka, port: 9092}
{{- range include "weir.sets" . | fromYamlArray }}
---
apiVersion: v1
kind: Service
metadata:
  # Gives each pod a DNS name.
  name: {{ .name }}-nodes
  labels: {app.kubernetes.io/name: {{ .name }}}
spec:
  clusterIP: None
  # A node must reach its peers before it can become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: {{ .name }}}
  ports:
    {{- if not .isController }}
    - {name: kafka, port: 9092}
    {{- end }}
    - {name: nodes, port: 9093}
    - {name: admin, port: 9644}
{{- end }}
{{- $external := .Values.external }}
{{- range $id, $address := ternary $external.addresses (list) $external.enabled }}
{{- $port := splitList ":" $address | last }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $id }}-external
  labels: {app.kubernetes.io/name: {{ $.Release.Name }}}
  {{- with $external.annotations }}
  annotations:
    {{- range $name, $value := . }}
    {{ quote $name }}: {{ replace "{host}" (trimSuffix (print ":" $port) $address) $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  # The brokers, not the probes, tell clients which leaders to use.
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ $id }}}
  ports:
    {{- if eq $external.type "NodePort" }}
    - {name: external, port: 9094, targetPort: external, nodePort: {{ $port }}}
    {{- else }}
    - {name: external, port: {{ $port }}, targetPort: external}
    {{- end }}
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
{{- end }}
