# Three steps in sequence, which saga-bench serves with empty handlers.
saga: bench
deadline: 5m
steps:
  - { name: first, queue: bench.first }
  - { name: second, queue: bench.second }
  - { name: third, queue: bench.third }
