"""Kills the brokers of a cluster with tiered topics under load, and checks what consumers read. Run it with `python3 -m tiered`."""
