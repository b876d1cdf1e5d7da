"""Put the parts of a report into sentences and tables."""
