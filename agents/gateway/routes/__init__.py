"""Serve the WebSocket and the HTTP paths."""
