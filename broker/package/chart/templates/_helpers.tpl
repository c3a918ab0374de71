{{/* The node id of the first separate controller. */}}
{{- define "weir.firstController" }}1000{{ end }}

{{- define "weir.secretName" }}{{ .Values.security.secretName | default .Release.Name }}{{ end }}

{{/* The StatefulSets, by role. */}}
{{- define "weir.sets" }}
- {name: {{ .Release.Name }}, isController: false}
{{- if .Values.controllers.enabled }}
- {name: {{ .Release.Name }}-controller, isController: true}
{{- end }}
{{- end }}

{{/* controller.quorum.voters; Kubernetes expands $(NAMESPACE). */}}
{{- define "weir.voters" }}
{{- $set := ternary (print .Release.Name "-controller") .Release.Name .Values.controllers.enabled }}
{{- $first := ternary (include "weir.firstController" . | atoi) 0 .Values.controllers.enabled }}
{{- $voters := list }}
{{- range $id := untilStep $first (add $first .Values.voters | int) 1 }}
{{- $voters = append $voters (printf "%d@%s-%d.%s-nodes.$(NAMESPACE).svc:9093" $id $set $id $set) }}
{{- end }}
{{- join "," $voters }}
{{- end }}

{{/* The variables of the ConfigMap. */}}
{{- define "weir.settings" }}
{{- $security := .Values.security }}
{{- $protocol := ternary "SASL_SSL" "PLAINTEXT" $security.enabled }}
{{- $protocols := list (print "CLIENTS:" $protocol) }}
{{- $providers := list }}
{{- /* Without this default, a topic created while a broker is down would get one replica. */}}
{{- $settings := dict "default.replication.factor" (min 3 .Values.replicas) }}
{{- if gt (int .Values.voters) 1 }}
{{- $protocols = append $protocols (print "CONTROLLER:" $protocol) }}
{{- $_ := set $settings "controller.listener.names" "CONTROLLER" }}
{{- end }}
{{- if .Values.external.enabled }}
{{- $protocols = append $protocols (print "EXTERNAL:" $protocol) }}
{{- $providers = append $providers "podenv" }}
{{- $_ := set $settings "config.providers.podenv.class" "org.apache.kafka.common.config.provider.EnvVarConfigProvider" }}
{{- range $id, $address := .Values.external.addresses }}
EXTERNAL_ADDRESS_{{ $id }}: {{ quote $address }}
{{- end }}
{{- end }}
{{- if $security.enabled }}
{{- $_ := merge $settings (dict
  "security.inter.broker.protocol" "SSL"
  "ssl.keystore.type" "PEM"
  "ssl.truststore.type" "PEM"
  "ssl.truststore.location" "/run/secrets/weir/ca.pem"
  "sasl.enabled.mechanisms" (join "," $security.mechanisms)
  "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
  "weir.admin.user" "admin"
  "weir.admin.password.file" "/run/secrets/weir/admin.password") }}
{{- if $security.tlsSecretName }}
{{- $providers = append $providers "poddir" }}
{{- $_ := merge $settings (dict
  "config.providers.poddir.class" "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
  "ssl.keystore.key" "${poddir:/run/secrets/weir:tls.key}"
  "ssl.keystore.certificate.chain" "${poddir:/run/secrets/weir:tls.crt}") }}
{{- else }}
{{- $_ := set $settings "ssl.keystore.location" "/run/secrets/weir/broker.pem" }}
{{- end }}
{{- if $security.kerberosSecretName }}
{{- /* Without a principal, a listener accepts every host in the keytab, so all pods can share the setting. */}}
{{- $module := "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=\"/run/secrets/kerberos/broker.keytab\";" }}
{{- range list "clients" (ternary "external" "" .Values.external.enabled) | compact }}
{{- $_ := set $settings (printf "listener.name.%s.sasl.enabled.mechanisms" .) (append $security.mechanisms "GSSAPI" | join ",") }}
{{- $_ := set $settings (printf "listener.name.%s.gssapi.sasl.jaas.config" .) $module }}
{{- end }}
KRB5_CONFIG: /run/secrets/kerberos/krb5.conf
{{- end }}
# The credentials of tools run inside a pod, including the preStop hook.
WEIR_COMMAND_CONFIG: /run/secrets/weir/admin.properties
{{- end }}
{{- $_ := set $settings "listener.security.protocol.map" (join "," $protocols) }}
{{- range $name, $value := .Values.config }}
{{- if eq $name "config.providers" }}
{{- $providers = append $providers $value }}
{{- else }}
{{- $_ := set $settings $name $value }}
{{- end }}
{{- end }}
{{- with $providers }}
{{- $_ := set $settings "config.providers" (join "," .) }}
{{- end }}
# Broker settings: KAFKA_NUM_PARTITIONS sets num.partitions.
{{- range $name, $value := $settings }}
{{- /* toJson writes large numbers without an exponent. */}}
KAFKA_{{ $name | replace "_" "__" | replace "-" "___" | replace "." "_" | upper }}: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}

{{/* Rules that values.schema.json cannot express. */}}
{{- define "weir.validate" }}
{{- $values := .Values }}
{{- if and (not $values.controllers.enabled) (lt (int $values.replicas) (int $values.voters)) }}
{{- fail "replicas must be at least voters" }}
{{- end }}
{{- if and (eq (int $values.voters) 1) (or $values.controllers.enabled (gt (int $values.replicas) 1)) }}
{{- fail "voters=1 is a standalone broker: it needs replicas=1 and no separate controllers" }}
{{- end }}
{{- range $name, $_ := $values.podLabels }}
{{- if has $name (list "app.kubernetes.io/name" "apps.kubernetes.io/pod-index" "statefulset.kubernetes.io/pod-name" "controller-revision-hash") }}
{{- fail (printf "podLabels cannot set %s: selectors, node IDs or rollouts depend on it" $name) }}
{{- end }}
{{- end }}
{{- if and $values.security.kerberosSecretName (not $values.security.enabled) }}
{{- fail "security.kerberosSecretName needs security.enabled" }}
{{- end }}
{{- if $values.external.enabled }}
{{- if ne (len $values.external.addresses) (int $values.replicas) }}
{{- fail "external.addresses needs one HOST:PORT per broker" }}
{{- end }}
{{- if not (or $values.security.enabled $values.external.allowPlaintext) }}
{{- fail "external access without security.enabled gives everyone full access: set external.allowPlaintext to confirm" }}
{{- end }}
{{- end }}
{{- if and $values.monitoring.serviceMonitor $values.security.enabled (not $values.monitoring.credentialsSecretName) }}
{{- fail "monitoring.serviceMonitor needs monitoring.credentialsSecretName, because /metrics requires a login" }}
{{- end }}
{{- end }}
