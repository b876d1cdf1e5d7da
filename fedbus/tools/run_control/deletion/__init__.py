"""Withdraw sites and delete runs. Each first publishes an event that says so, and then erases what follows from it."""
