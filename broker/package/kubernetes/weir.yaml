# Three brokers, for Kubernetes 1.28 or later. They need the Secret `weir` and one of the settings files.
# Generated from the Helm chart by manifests.py. See docs/operating/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  # The bootstrap address. Clients then connect to each broker by its own name.
  name: weir
  labels: {app.kubernetes.io/name: weir}
spec:
  selector: {app.kubernetes.io/name: weir}
  ports:
    - {name: kafka, port: 9092}
---
apiVersion: v1
kind: Service
metadata:
  # Gives each pod a DNS name.
  name: weir-nodes
  labels: {app.kubernetes.io/name: weir}
spec:
  clusterIP: None
  # A node must reach its peers before it can become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: weir}
  ports:
    - {name: kafka, port: 9092}
    - {name: nodes, port: 9093}
    - {name: admin, port: 9644}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: weir}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weir
  labels: {app.kubernetes.io/name: weir}
spec:
  serviceName: weir-nodes
  replicas: 3
  # The pods must start together to bootstrap the cluster. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: weir}
  template:
    metadata:
      labels: {app.kubernetes.io/name: weir}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Covers the preStop hook and the broker's shutdown.
      terminationGracePeriodSeconds: 330
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # A machine with two pods would take down the majority if it failed. Remove this to test on one machine.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: weir}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: weir}
      containers:
        - name: weir
          # The image in your registry; see docs/getting-started/install.md.
          image: weir
          imagePullPolicy: IfNotPresent
          envFrom:
            - configMapRef: {name: weir}
          env:
            - name: KAFKA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: POD_ADDRESS, value: "weir-$(KAFKA_NODE_ID).weir-nodes.$(NAMESPACE).svc"}
            # The nodes that bootstrap the cluster. The list must be the same at every start.
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: "0@weir-0.weir-nodes.$(NAMESPACE).svc:9093,1@weir-1.weir-nodes.$(NAMESPACE).svc:9093,2@weir-2.weir-nodes.$(NAMESPACE).svc:9093"
            - {name: KAFKA_WEIR_PEER_LISTEN, value: "0.0.0.0:9093"}
            - {name: KAFKA_WEIR_CLUSTER_SECRET_FILE, value: /run/secrets/weir/cluster.secret}
            - {name: KAFKA_LISTENERS, value: "CLIENTS://:9092"}
            # A node that is not among the voters tells the others its CONTROLLER address.
            - {name: KAFKA_ADVERTISED_LISTENERS, value: "CLIENTS://$(POD_ADDRESS):9092,CONTROLLER://$(POD_ADDRESS):9093"}
            # For tools run inside the pod.
            - {name: WEIR_BOOTSTRAP, value: "$(POD_ADDRESS):9092"}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: nodes, containerPort: 9093}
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
          # A pod becomes ready before its replicas have caught up, so the next pod waits until it is safe to stop.
          lifecycle:
            preStop:
              exec:
                command: [weir, cluster, status, --spare, --wait, "300"]
          # The memory limit includes the page cache.
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/weir}
            - {name: tmp, mountPath: /tmp}
            - {name: secrets, mountPath: /run/secrets/weir, readOnly: true}
      volumes:
        # Exports and imports spool rows here.
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
        # 288 is mode 0440.
        - name: secrets
          secret: {secretName: weir, defaultMode: 288}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 50Gi}
