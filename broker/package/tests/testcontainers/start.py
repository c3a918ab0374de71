"""`start.py IMAGE [kraft]` starts a container, prints its bootstrap address and waits."""

import signal
import sys

from testcontainers.community.kafka import KafkaContainer

kafka = KafkaContainer(sys.argv[1])
with kafka.with_kraft() if "kraft" in sys.argv else kafka:
    print("bootstrap", kafka.get_bootstrap_server(), flush=True)
    signal.pause()
