"""Store a prepared run on the bus, and publish its first event."""
