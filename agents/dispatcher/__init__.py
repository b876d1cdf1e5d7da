"""The dispatcher: plans rounds, assigns their tasks, starts the next round and finishes the run.

It also publishes *checkpoints*, which list the open runs, so that a starting agent need not read the events of finished
ones. Start with ``service``.
"""
