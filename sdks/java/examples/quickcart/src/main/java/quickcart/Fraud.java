package quickcart;

import io.github.ticketrail.client.Task;
import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.Worker;

/**
 * The fraud worker. It changes nothing, so it needs neither an undo nor an inbox. An ordinary worker can do such a step:
 * its ack moves the saga on, and its rejection cancels the order.
 */
final class Fraud {
    /** An order above this total is not accepted, in cents. */
    private static final long MOST = 20_000;

    private Fraud() {}

    static Worker start(TicketrailClient client) {
        return client.queue("fraud.check").worker(Order.class, Fraud::check).start();
    }

    private static Void check(Order order, Task task) {
        if (order.cents() > MOST) {
            String text = "expected a total of at most " + MOST + " cents, but it is " + order.cents();
            throw TaskException.permanent("SUSPICIOUS", text);
        }
        return null;
    }
}
