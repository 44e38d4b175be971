package quickcart;

import io.github.ticketrail.client.Call;
import io.github.ticketrail.client.Inbox;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.Worker;
import java.time.Duration;

/**
 * The courier worker. It finds a courier for an order, and sends the courier away if the order is cancelled. If none is free, the
 * step is retried until its window in the saga's definition is over.
 *
 * <p>A handler can run more than once for an order, since a worker may die between its effect and its ack. So each attempt sends
 * the same key, and the order gets one courier.
 */
final class Courier {
    /** No request to the couriers has an effect later than this. */
    private static final Duration LATEST = Duration.ofSeconds(10);

    private final Couriers couriers;

    Courier(Couriers couriers) {
        this.couriers = couriers;
    }

    Worker start(TicketrailClient client, Inbox inbox, Desk desk) {
        return client.participant(inbox)
                .step("courier.assign", Order.class, desk.recorded(this::assign))
                .undo("courier.cancel", Order.class, desk.recorded(this::cancel))
                .ask("courier.cancel", this::wasAssigned)
                .timeout(LATEST)
                .start();
    }

    private Void assign(Order order, Call call) {
        couriers.hold(call.idempotencyKey(), order, call.remaining());
        return null;
    }

    /** The forward key is the key that {@link #assign} had. */
    private Void cancel(Order order, Call call) {
        couriers.release(call.forwardKey(), order, call.remaining());
        return null;
    }

    /** The SDK asks this before {@link #cancel} if a worker died during {@link #assign}. */
    private boolean wasAssigned(Call call) {
        return couriers.knows(call.forwardKey(), call.remaining());
    }
}
