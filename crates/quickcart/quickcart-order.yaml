# The life of an order at QuickCart. `rail saga apply` puts it into the cluster.
#
# A step with a queue is done by the worker of that queue. If a step fails before the order is confirmed, the steps that
# were done are undone, the last one first: each by the worker of its `undo` queue.
saga: quickcart-order
deadline: 15m
events: { queue: orders.events, start: OrderPlaced }     # the cluster itself starts a saga for each such event
search: [input.customer, steps.authorise-payment.output.payment_id]     # `rail find` finds an order by either
steps:                                   # each step comes after the one above it, unless `after` says otherwise
  - name: reserve-stock
    each: input.lines                    # once for each line of the order, and undone line by line
    status: STOCK_RESERVED
    steps:
      - { name: reserve-line,  queue: stock.reserve,     undo: stock.release }
  - { name: fraud-check,       queue: fraud.check,       after: [] }                       # at once, beside reserve-stock
  - { name: authorise-payment, queue: payment.authorise, undo: payment.void,   status: PAYMENT_AUTHORISED, after: [reserve-stock, fraud-check], when: input.cents > 0 }
  - { name: ask-store,         queue: store.ask,         undo: store.withdraw }            # a worker shows the order to the store
  - { name: store-accepts,     signal: true,             window: 2m, done_on: StoreAccepted, fail_on: StoreDeclined }   # the store answers; no worker
  - { name: assign-courier,    queue: courier.assign,    undo: courier.cancel, status: COURIER_ASSIGNED, window: 2m, when: not input.pick_up }
  - { name: confirm,           pivot: true,              status: CONFIRMED }                                   # the point of no return
  - { name: notify,            queue: notify.confirmed }
cancelled: { status: CANCELLED }
review:    { status: NEEDS_REVIEW, owner: orders-team, queue: orders.review, after: 24h }
retention: 7d
