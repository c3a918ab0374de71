"""The clients' matrix on three brokers, with three replicas of everything: as it is, and with a leader killed in each check."""
