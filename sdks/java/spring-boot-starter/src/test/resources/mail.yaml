queues:
  receipts: {}
