"""Guard the port: limits, tokens, origins and headers."""
