{{- $values := .Values }}
{{- $placement := $values.placement }}
{{- range include "weir.sets" . | fromYamlArray }}
{{- $labels := printf "{app.kubernetes.io/name: %s}" .name }}
{{- $sized := ternary $values.controllers $values .isController }}
{{- $isExternal := and $values.external.enabled (not .isController) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ .name }}-nodes
  {{- if .isController }}
  replicas: {{ $values.voters }}
  ordinals: {start: {{ include "weir.firstController" $ }}}
  {{- else }}
  replicas: {{ $values.replicas }}
  {{- end }}
  # The pods must start together to bootstrap the cluster. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      {{- if $values.podLabels }}
      labels: {{ merge (dict "app.kubernetes.io/name" .name) $values.podLabels | toJson }}
      {{- else }}
      labels: {{ $labels }}
      {{- end }}
      {{- $annotations := deepCopy $values.podAnnotations }}
      {{- if $values.rollout.restartOnChange }}
      {{- $_ := set $annotations "checksum/settings" (include "weir.settings" $ | sha256sum) }}
      {{- end }}
      {{- with $annotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- /* Cloud identities do not use this token: EKS and AKS mount their own, and GKE has a metadata server. */}}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Covers the preStop hook and the broker's shutdown.
      terminationGracePeriodSeconds: {{ add $values.rollout.waitSeconds 30 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- with $values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- range $key, $value := pick $placement "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- if eq $placement.antiAffinity "required" }}
      # A machine with two pods would take down the majority if it failed. Remove this to test on one machine.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
      {{- else if eq $placement.antiAffinity "preferred" }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ $labels }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: {{ $placement.spreadKey }}
          maxSkew: 1
          whenUnsatisfiable: {{ $placement.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{ $labels }}
      containers:
        - name: weir
          # The image in your registry; see docs/getting-started/install.md.
          image: {{ list $values.image.repository $values.image.tag | compact | join ":" }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          envFrom:
            - configMapRef: {name: {{ $.Release.Name }}}
          env:
            - name: KAFKA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: POD_ADDRESS, value: "{{ .name }}-$(KAFKA_NODE_ID).{{ .name }}-nodes.$(NAMESPACE).svc"}
            {{- with $placement.rackLabel }}
            - name: KAFKA_BROKER_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}
            {{- end }}
            {{- if gt (int $values.voters) 1 }}
            # The nodes that bootstrap the cluster. The list must be the same at every start.
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: {{ include "weir.voters" $ | quote }}
            - {name: KAFKA_WEIR_PEER_LISTEN, value: "0.0.0.0:9093"}
            - {name: KAFKA_WEIR_CLUSTER_SECRET_FILE, value: /run/secrets/weir/cluster.secret}
            {{- end }}
            {{- if $values.controllers.enabled }}
            - {name: KAFKA_PROCESS_ROLES, value: {{ ternary "controller" "broker" .isController }}}
            {{- end }}
            {{- $listeners := ternary "CONTROLLER://:9093" "CLIENTS://:9092" .isController }}
            {{- $advertised := list
              (ternary "" "CLIENTS://$(POD_ADDRESS):9092" .isController)
              (ternary "EXTERNAL://${podenv:EXTERNAL_ADDRESS_$(KAFKA_NODE_ID)}" "" $isExternal)
              (ternary "CONTROLLER://$(POD_ADDRESS):9093" "" (gt (int $values.voters) 1)) }}
            - {name: KAFKA_LISTENERS, value: "{{ $listeners }}{{ if $isExternal }},EXTERNAL://:9094{{ end }}"}
            # A node that is not among the voters tells the others its CONTROLLER address.
            - {name: KAFKA_ADVERTISED_LISTENERS, value: "{{ compact $advertised | join "," }}"}
            # For tools run inside the pod.
            - {name: WEIR_BOOTSTRAP, value: "{{ ternary (print $.Release.Name ".$(NAMESPACE).svc") "$(POD_ADDRESS)" .isController }}:9092"}
            {{- with $values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- if not .isController }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            - {name: nodes, containerPort: 9093}
            {{- if $isExternal }}
            - {name: external, containerPort: 9094}
            {{- end }}
            - {name: admin, containerPort: 9644}
          # A node does not respond during crash recovery or while it waits for its peers. Allow an hour.
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 3
          {{- if and (gt (int $values.voters) 1) (or .isController (gt (int $values.replicas) 1)) }}
          # A pod becomes ready before its replicas have caught up, so the next pod waits until it is safe to stop.
          lifecycle:
            preStop:
              exec:
                command: [weir, cluster, status, --spare, --wait, "{{ $values.rollout.waitSeconds }}"]
          {{- end }}
          # The memory limit includes the page cache.
          resources:
            {{- toYaml $sized.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/weir}
            - {name: tmp, mountPath: /tmp}
            - {name: secrets, mountPath: /run/secrets/weir, readOnly: true}
            {{- if $values.security.kerberosSecretName }}
            - {name: weir-kerberos, mountPath: /run/secrets/kerberos, readOnly: true}
            {{- end }}
            {{- with $values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        # Exports and imports spool rows here.
        - name: tmp
          emptyDir: {sizeLimit: {{ $values.tmpSize }}}
        # 288 is mode 0440.
        - name: secrets
          {{- if and $values.security.enabled $values.security.tlsSecretName }}
          projected:
            defaultMode: 288
            sources:
              - secret:
                  name: {{ include "weir.secretName" $ }}
                  items:
                    - {key: cluster.secret, path: cluster.secret}
                    - {key: admin.password, path: admin.password}
                    - {key: admin.properties, path: admin.properties}
              - secret:
                  name: {{ $values.security.tlsSecretName }}
                  items:
                    - {key: tls.crt, path: tls.crt}
                    - {key: tls.key, path: tls.key}
                    - {key: ca.crt, path: ca.pem}
          {{- else }}
          secret: {secretName: {{ include "weir.secretName" $ }}, defaultMode: 288}
          {{- end }}
        {{- with $values.security.kerberosSecretName }}
        - name: weir-kerberos
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- with $values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $sized.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $sized.storage.size }}}
{{- end }}
