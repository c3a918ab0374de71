"""Configurations of Kafka's vendors, and what clients must observe on them; see README.md."""
