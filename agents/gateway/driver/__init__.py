"""Perform the I/O that the gateway's core asks for."""
