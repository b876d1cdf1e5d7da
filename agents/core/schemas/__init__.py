"""Schemas of federated learning: its events, the settings of a run, and the specification of a round's tasks.

They are pydantic models whose fields have bounds. A program has to import the module ``events`` before it can
publish or read events, because the import registers them with the bus.
"""
