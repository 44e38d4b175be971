"""The worker command: a supervisor, and processes that run a program's workers."""
