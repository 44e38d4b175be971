package io.github.ticketrail.client;

import io.github.ticketrail.v1.CancelRequest;
import io.github.ticketrail.v1.GetRequest;
import io.github.ticketrail.v1.GetResponse;
import io.github.ticketrail.v1.MessageRef;
import io.github.ticketrail.v1.Reschedule;
import io.github.ticketrail.v1.RescheduleRequest;
import java.time.Duration;
import java.util.Optional;

/** A message that was sent: see {@link TicketrailClient#message} and {@link Queue#messageWithDedupId}. */
public final class QueuedMessage {
    private final TicketrailClient client;
    private final MessageRef which;

    QueuedMessage(TicketrailClient client, MessageRef which) {
        this.client = client;
        this.which = which;
    }

    /**
     * Waits until the message is acked or dead-lettered. The result is empty if the time is over first. Its queue needs
     * {@code outcome_retention}. If the message ends otherwise, as by a cancel, this is refused with {@code MESSAGE_NOT_FOUND}.
     */
    public Optional<MessageResult> await(Duration timeout) {
        GetRequest request = GetRequest.newBuilder()
                .setNamespace(client.namespace())
                .setMessageId(which.getMessageId())
                .setQueue(which.getDedup().getQueue())
                .setDedupId(which.getDedup().getDedupId())
                .build();
        return Calls.await(timeout, hold -> {
            GetResponse found = client.calls.getMessage(request, hold);
            boolean hasEnded = found.hasOutcome() || found.getMessage().getMessage().hasDeadLetter();
            return hasEnded ? Optional.of(new MessageResult(found, client.wire.bodies)) : Optional.empty();
        });
    }

    /** Deletes the message, and returns whether there was one. If a worker has it, this is refused with {@code TOO_LATE}. */
    public boolean cancel() {
        CancelRequest request = CancelRequest.newBuilder().setNamespace(client.namespace()).addMessages(which).build();
        return client.calls.cancelOne(request).hasCancelled();
    }

    /**
     * Makes the message ready after {@code delay} from now, at most 366 days. This is refused with {@code TOO_LATE} if a worker has
     * it, and with {@code MESSAGE_NOT_FOUND} if there is none.
     */
    public void reschedule(Duration delay) {
        Reschedule.Builder change = Reschedule.newBuilder().setMessage(which).setDelay(Wire.duration(delay));
        client.calls.rescheduleOne(RescheduleRequest.newBuilder().setNamespace(client.namespace()).addReschedules(change).build());
    }
}
