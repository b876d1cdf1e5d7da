"""Run the training code of users in a child process with their own Python."""
