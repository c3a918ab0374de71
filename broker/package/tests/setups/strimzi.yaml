# The files that Strimzi's operator generates for a cluster `my-cluster` in the namespace `shop`.

x-env: &env
  WEIR_CONFIG: /opt/kafka/custom-config/server.config
  CERTS_STORE_PASSWORD: store-secret
  STRIMZI_KAFKA_GC_LOG_ENABLED: "false"
  KAFKA_JMX_EXPORTER_ENABLED: "false"
  KAFKA_HOME: /opt/kafka
  KAFKA_LOG4J_OPTS: -Dlog4j2.configurationFile=/opt/kafka/custom-config/log4j2.properties
  KAFKA_OPTS: -javaagent:/opt/kafka/libs/kafka-agent.jar=/tmp/kafka-agent.properties
x-stores: &stores
  /tmp/kafka/cluster.keystore.p12: "@broker.p12"
  /tmp/kafka/cluster.truststore.p12: "@trust.p12"
  /tmp/kafka/clients.truststore.p12: "@trust.p12"
  /opt/kafka/init/rack.id: zone-a

dual-role-with-authorization:
  nodes:
    - host: my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc
      volumes: [/var/lib/kafka/data-0]
      env: *env
      files:
        <<: *stores
        /opt/kafka/custom-config/server.config: |
          ##########
          # Node ID
          ##########
          node.id=0
          broker.rack=${strimzidir:/opt/kafka/init:rack.id}
          process.roles=broker,controller
          controller.listener.names=CONTROLPLANE-9090
          controller.quorum.voters=0@my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc:9090
          metadata.log.dir=/var/lib/kafka/data-0/kafka-log0
          log.dirs=/var/lib/kafka/data-0/kafka-log0
          listener.name.controlplane-9090.ssl.keystore.location=/tmp/kafka/cluster.keystore.p12
          listener.name.controlplane-9090.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.controlplane-9090.ssl.keystore.type=PKCS12
          listener.name.controlplane-9090.ssl.truststore.location=/tmp/kafka/cluster.truststore.p12
          listener.name.controlplane-9090.ssl.truststore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.controlplane-9090.ssl.truststore.type=PKCS12
          listener.name.controlplane-9090.ssl.client.auth=required
          listener.name.replication-9091.ssl.keystore.location=/tmp/kafka/cluster.keystore.p12
          listener.name.replication-9091.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.replication-9091.ssl.keystore.type=PKCS12
          listener.name.replication-9091.ssl.truststore.location=/tmp/kafka/cluster.truststore.p12
          listener.name.replication-9091.ssl.truststore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.replication-9091.ssl.truststore.type=PKCS12
          listener.name.replication-9091.ssl.client.auth=required
          listener.name.tls-9093.ssl.client.auth=required
          listener.name.tls-9093.ssl.truststore.location=/tmp/kafka/clients.truststore.p12
          listener.name.tls-9093.ssl.truststore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.tls-9093.ssl.truststore.type=PKCS12
          listener.name.tls-9093.ssl.keystore.location=/tmp/kafka/cluster.keystore.p12
          listener.name.tls-9093.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.tls-9093.ssl.keystore.type=PKCS12
          listener.name.tls-9093.max.connections=500
          listener.name.external-9094.sasl.enabled.mechanisms=PLAIN
          listener.name.external-9094.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
            user_admin="${strimzifile:/opt/kafka/custom-authn-secrets/users.properties:admin}" \
            user_alice="${strimzifile:/opt/kafka/custom-authn-secrets/users.properties:alice}";
          listener.security.protocol.map=CONTROLPLANE-9090:SSL,REPLICATION-9091:SSL,TLS-9093:SSL,EXTERNAL-9094:SASL_PLAINTEXT
          listeners=CONTROLPLANE-9090://0.0.0.0:9090,REPLICATION-9091://0.0.0.0:9091,TLS-9093://0.0.0.0:9093,EXTERNAL-9094://0.0.0.0:9094
          advertised.listeners=CONTROLPLANE-9090://my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc:9090,\
            REPLICATION-9091://my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc:9091,\
            TLS-9093://my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc:9093,\
            EXTERNAL-9094://${strimzifile:/opt/kafka/init/address.properties:host}:9094
          inter.broker.listener.name=REPLICATION-9091
          sasl.enabled.mechanisms=
          ssl.endpoint.identification.algorithm=HTTPS
          authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
          super.users=User:CN=my-cluster-kafka,O=io.strimzi;User:CN=cluster-operator,O=io.strimzi;User:CN=admin;User:admin
          config.providers=strimzienv,strimzifile,strimzidir
          config.providers.strimzienv.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
          config.providers.strimzienv.param.allowlist.pattern=.*
          config.providers.strimzifile.class=org.apache.kafka.common.config.provider.FileConfigProvider
          config.providers.strimzifile.param.allowed.paths=/opt/kafka
          config.providers.strimzidir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
          config.providers.strimzidir.param.allowed.paths=/opt/kafka
          offsets.topic.replication.factor=1
          min.insync.replicas=1
        /opt/kafka/custom-authn-secrets/users.properties: "admin=admin-secret\nalice=alice-secret\n"
        /opt/kafka/init/address.properties: host=localhost
  listeners:
    - at: my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc:9093
      protocol: SSL
      admits: [certificate admin]
      refuses: [anonymous, certificate stranger]
      denies: {certificate app: "User:CN=app,O=Shop"}
    - {at: "my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc:9091", protocol: SSL, admits: [certificate broker], refuses: [anonymous]}
    - at: localhost:9094
      protocol: SASL_PLAINTEXT
      admits: [PLAIN admin admin-secret]
      refuses: [PLAIN alice admin-secret]
      denies: {PLAIN alice alice-secret: "User:alice"}
  settings: {broker.rack: zone-a}
  data: /var/lib/kafka/data-0/kafka-log0

three-nodes-two-disks:
  nodes:
    - ids: [0, 1, 2]
      host: my-cluster-pool-{id}.my-cluster-kafka-brokers.shop.svc
      volumes: [/var/lib/kafka/data-0, /var/lib/kafka/data-1]
      env: {<<: *env, STRIMZI_BROKER_ID: "{id}"}
      files:
        <<: *stores
        /opt/kafka/custom-config/server.config: |
          node.id=${strimzienv:STRIMZI_BROKER_ID}
          process.roles=broker,controller
          controller.listener.names=CONTROLPLANE-9090
          controller.quorum.voters=0@my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc:9090,\
            1@my-cluster-pool-1.my-cluster-kafka-brokers.shop.svc:9090,2@my-cluster-pool-2.my-cluster-kafka-brokers.shop.svc:9090
          metadata.log.dir=/var/lib/kafka/data-0/kafka-log{id}
          log.dirs=/var/lib/kafka/data-0/kafka-log{id},/var/lib/kafka/data-1/kafka-log{id}
          listener.name.controlplane-9090.ssl.keystore.location=/tmp/kafka/cluster.keystore.p12
          listener.name.controlplane-9090.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.controlplane-9090.ssl.keystore.type=PKCS12
          listener.name.controlplane-9090.ssl.truststore.location=/tmp/kafka/cluster.truststore.p12
          listener.name.controlplane-9090.ssl.truststore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.controlplane-9090.ssl.truststore.type=PKCS12
          listener.name.controlplane-9090.ssl.client.auth=required
          listener.name.replication-9091.ssl.keystore.location=/tmp/kafka/cluster.keystore.p12
          listener.name.replication-9091.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.replication-9091.ssl.keystore.type=PKCS12
          listener.name.replication-9091.ssl.truststore.location=/tmp/kafka/cluster.truststore.p12
          listener.name.replication-9091.ssl.truststore.password=${strimzienv:CERTS_STORE_PASSWORD}
          listener.name.replication-9091.ssl.truststore.type=PKCS12
          listener.name.replication-9091.ssl.client.auth=required
          listener.security.protocol.map=CONTROLPLANE-9090:SSL,REPLICATION-9091:SSL,PLAIN-9092:PLAINTEXT
          listeners=CONTROLPLANE-9090://0.0.0.0:9090,REPLICATION-9091://0.0.0.0:9091,PLAIN-9092://0.0.0.0:9092
          advertised.listeners=CONTROLPLANE-9090://my-cluster-pool-{id}.my-cluster-kafka-brokers.shop.svc:9090,\
            REPLICATION-9091://my-cluster-pool-{id}.my-cluster-kafka-brokers.shop.svc:9091,\
            PLAIN-9092://my-cluster-pool-{id}.my-cluster-kafka-brokers.shop.svc:9092
          inter.broker.listener.name=REPLICATION-9091
          sasl.enabled.mechanisms=
          ssl.endpoint.identification.algorithm=HTTPS
          config.providers=strimzienv
          config.providers.strimzienv.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
          config.providers.strimzienv.param.allowlist.pattern=.*
          metric.reporters=com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter
          cruise.control.metrics.topic=strimzi.cruisecontrol.metrics
          cruise.control.metrics.reporter.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
          kafka.metrics.reporters=io.strimzi.kafka.metrics.prometheus.ServerYammerMetricsReporter
          prometheus.metrics.reporter.listener=http://:9404
          default.replication.factor=3
          min.insync.replicas=2
          offsets.topic.replication.factor=3
  listeners:
    - at: my-cluster-pool-1.my-cluster-kafka-brokers.shop.svc:9092
      brokers:
        - my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc:9092
        - my-cluster-pool-1.my-cluster-kafka-brokers.shop.svc:9092
        - my-cluster-pool-2.my-cluster-kafka-brokers.shop.svc:9092
  topic: [1, 3]
  settings: {min.insync.replicas: "2"}

certificates-from-the-kubernetes-api:
  nodes:
    - host: my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc
      env: *env
      files:
        /opt/kafka/custom-config/server.config: |
          listeners=TLS-9093://0.0.0.0:9093
          listener.security.protocol.map=TLS-9093:SSL
          listener.name.tls-9093.ssl.keystore.certificate.chain=${strimzisecrets:shop/my-cluster-pool-0:my-cluster-pool-0.crt}
          listener.name.tls-9093.ssl.keystore.key=${strimzisecrets:shop/my-cluster-pool-0:my-cluster-pool-0.key}
          listener.name.tls-9093.ssl.keystore.type=PEM
          config.providers=strimzisecrets
          config.providers.strimzisecrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider
  refusal: mount the value as a file

tiered-storage:
  nodes:
    - host: my-cluster-pool-0.my-cluster-kafka-brokers.shop.svc
      env: *env
      files:
        /opt/kafka/custom-config/server.config: |
          remote.log.storage.system.enable=true
          remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager
          rsm.config.storage.bucket.name=segments
  refusal: tiered storage needs weir.remote.store
