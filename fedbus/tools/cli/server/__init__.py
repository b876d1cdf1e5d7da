"""The commands that run and maintain broker, agents and clients."""
