"""Clusters of real brokers under the clients of others, and under faults: see README.md."""
