"""Compares Weir's Kafka metrics with those of Kafka behind the JMX exporter, as Prometheus sees both."""
