apiVersion: v2
name: weir
description: A cluster of Weir, a Kafka-compatible broker in which a compacted topic is also a table
type: application
version: 0.1.0
# Pods take their node ids from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
