"""Builders, servers and plugins that tests in several folders use."""
