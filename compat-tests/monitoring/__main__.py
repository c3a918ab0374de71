"""python -m monitoring CHECK WEIR DIRECTORY"""

import sys
from pathlib import Path

from harness.brokers import Weir

from . import replicas, traffic

check, Weir.binary, directory = sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3])
measure, min_names = {"traffic": (traffic.measure, 39), "replicas": (replicas.measure, 20)}[check]
weir, kafka = (measure(kind, directory / kind) for kind in ("weir", "kafka"))
# Kafka has many more names.
names = {labels.split(",")[0] for labels in weir}
assert len(names) >= min_names, f"Weir has only {sorted(names)}"
compared = sorted(labels for labels in weir | kafka if labels.split(",")[0] in names)
differences = [f"{it}: Weir {weir.get(it)}, Kafka {kafka.get(it)}" for it in compared if weir.get(it) != kafka.get(it)]
if differences:
    sys.exit("\n".join(differences))
print(f"{len(compared)} series of {len(names)} names agree")
