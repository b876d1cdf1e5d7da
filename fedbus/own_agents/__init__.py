"""Turn a user's function into an *own agent*: a notifier, or a replacement for the labeller or the evaluator.

Each runs on the process and the worker of the built-in agents. Open ``agent.py`` first.
"""
