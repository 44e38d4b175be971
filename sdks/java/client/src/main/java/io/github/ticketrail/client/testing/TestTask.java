package io.github.ticketrail.client.testing;

import io.github.ticketrail.client.Handler;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.WorkerBuilder;
import io.github.ticketrail.client.internal.Rehearsal;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.SagaDelivery;
import io.github.ticketrail.v1.SagaKey;
import java.util.HashMap;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/**
 * A message that runs a handler on the calling thread, without a server. Bodies and outputs are encoded and decoded as in a
 * worker, and a participant uses its inbox. No timeout interrupts the handler. Each option changes and returns this message.
 *
 * <pre>{@code
 * Outcome outcome = TestTask.of(new Order("tea")).run(Order.class, kitchen::brew);
 * assertEquals(Outcome.Verdict.PERMANENT, outcome.verdict());
 * }</pre>
 */
public final class TestTask {
    private final Object body;
    private final Delivery.Builder delivery = Delivery.newBuilder().setReceiveCount(1);
    private final io.github.ticketrail.v1.Message.Builder message =
            io.github.ticketrail.v1.Message.newBuilder().setId("test").setPriority(4);
    private final Map<String, Object> outputs = new HashMap<>();
    private @Nullable Object progress;

    private TestTask(Object body) {
        this.body = body;
        message.setContentType(body instanceof byte[] ? "" : "application/json");
    }

    /** Returns a message with this body, or a step with this input. */
    public static TestTask of(Object body) {
        return new TestTask(body);
    }

    /** Sets the message's id. Default: {@code test}. */
    public TestTask id(String id) {
        message.setId(id);
        return this;
    }

    /** Sets the queue, which picks a participant's handler. Default: the worker's first queue. */
    public TestTask queue(String queue) {
        message.setQueue(queue);
        return this;
    }

    /** Sets the message's type. */
    public TestTask type(String type) {
        message.setType(type);
        return this;
    }

    /** Sets the group. */
    public TestTask group(String group) {
        message.setGroup(group);
        return this;
    }

    /** Sets a header. */
    public TestTask header(String name, String value) {
        message.putHeaders(name, value);
        return this;
    }

    /** Makes this a later attempt, after failed ones. Default: 1. */
    public TestTask receiveCount(int count) {
        delivery.setReceiveCount(count).setFailures(count - 1);
        return this;
    }

    /** Sets the progress that an earlier attempt has reported. */
    public TestTask earlierProgress(Object progress) {
        this.progress = progress;
        return this;
    }

    /** Makes this the message of a step of the saga with this definition and id. */
    public TestTask step(String definition, String id, String step) {
        return saga(definition, id, step, false);
    }

    /** Makes this the message of the undo of a step. */
    public TestTask undo(String definition, String id, String step) {
        return saga(definition, id, step, true);
    }

    /** Gives an earlier step of the saga an output. */
    public TestTask output(String step, Object output) {
        outputs.put(step, output);
        return this;
    }

    private TestTask saga(String definition, String id, String step, boolean undo) {
        SagaKey.Builder key = SagaKey.newBuilder().setDefinition(definition).setId(id);
        delivery.setSaga(SagaDelivery.newBuilder().setSaga(key).setStep(step).setUndo(undo));
        return this;
    }

    /** Runs a handler, with the default codec. */
    public <T> Outcome run(Class<T> type, Handler<T> handler) {
        try (TicketrailClient unconnected = TicketrailClient.builder().environment(Map.of()).build()) {
            return run(unconnected.queue("test").worker(type, handler));
        }
    }

    /**
     * Runs the handler of a participant or a worker that has not started, with its client's codec and hooks. The client does
     * not connect.
     */
    public Outcome run(WorkerBuilder<?> builder) {
        Rehearsal rehearsal = Rehearsal.of(builder);
        Delivery.Builder whole = delivery.clone().setMessage(message.clone().setBody(rehearsal.encode(body)));
        if (progress != null) {
            whole.setProgress(rehearsal.encode(progress));
        }
        if (whole.hasSaga()) {
            SagaDelivery.Builder saga = whole.getSaga().toBuilder();
            outputs.forEach((step, output) -> saga.putOutputs(step, rehearsal.encode(output)));
            whole.setSaga(saga);
        }
        return new Outcome(rehearsal.run(whole.build()), rehearsal);
    }
}
