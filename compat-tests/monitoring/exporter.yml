# The JMX exporter's customary names for Kafka, for only the beans that Weir has too.
lowercaseOutputName: true
includeObjectNames:
  - kafka.cluster:type=Partition,*
  - kafka.controller:*
  - kafka.log:*
  - kafka.network:type=RequestMetrics,name=TotalTimeMs,*
  - kafka.network:type=RequestMetrics,name=*PerSec,*
  - kafka.network:type=SocketServer,*
  - kafka.server:type=BrokerTopicMetrics,*
  - kafka.server:type=Kafka*,*
  - kafka.server:type=ReplicaManager,*
  - kafka.server:type=socket-server-metrics,*
rules:
  - pattern: 'socket-server-metrics, listener=(\w+), networkProcessor=(\d+)><>connection-count'
    name: kafka_server_socket_server_metrics_connection_count
    labels: {listener: $1, networkProcessor: $2}
  - pattern: '^kafka\.(\w+)<type=(\w+), name=(\w+)Percent><>(?:Value|MeanRate)'
    name: kafka_$1_$2_$3_percent
  # The exporter omits empty labels.
  - pattern: '^kafka\.(\w+)<type=(\w+), name=(\w+)PerSec(?:, (\w+)=([^,]+))?(?:, (\w+)=([^,]+))?><>Count'
    name: kafka_$1_$2_$3_total
    type: COUNTER
    labels: {$4: $5, $6: $7}
  - pattern: '^kafka\.(\w+)<type=(\w+), name=([\w-]+)(?:, topic=([^,]+), partition=(\d+))?><>Value'
    name: kafka_$1_$2_$3
    labels: {topic: $4, partition: $5}
  - pattern: '^kafka\.(\w+)<type=(\w+), name=(\w+), request=(\w+)><>Count'
    name: kafka_$1_$2_$3_count
    type: COUNTER
    labels: {request: $4}
  - pattern: '^kafka\.(\w+)<type=(\w+), name=(\w+), request=(\w+)><>(\d+)thPercentile'
    name: kafka_$1_$2_$3
    labels: {request: $4, quantile: "0.$5"}
