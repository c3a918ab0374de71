"""The image variant, started by the Kafka modules of Testcontainers."""
