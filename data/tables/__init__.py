"""Tables in memory: find out what their columns contain, describe them in a schema, and encode their rows."""
