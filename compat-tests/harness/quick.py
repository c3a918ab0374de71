"""The quick tier: Kafka's recorded answers and one client of each family, on single Weir brokers. It never starts Kafka."""

from . import go, recordings
from .suite import Suite
from .suites import SUITES as ALL

SUITES: list[Suite] = [ALL["java"], ALL["python"], go.FRANZ_ONLY, *(ALL[name] for name in recordings.PROFILES)]

# All profiles overlap; the longest start first.
STAGES = [("differential", "matrix", "secured", "tiered", "limits", "restart")]

# A hung program costs at most this long.
PROGRAM_SECONDS = 900
