saga: order
deadline: 15m
cancelled: { status: CANCELLED }
steps:
  - { name: reserve, queue: stock.reserve, undo: stock.release, status: RESERVED }
  - { name: charge, queue: card.charge, undo: card.refund, status: PAID }
  - { name: picked-up, signal: true, status: DONE }
