package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.internal.Rehearsal;
import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.SagaKey;
import java.util.function.Function;

/** Runs the handlers of a builder on messages that no server has delivered. */
final class BuilderRehearsal extends Rehearsal {
    private final WorkerBuilder<?> builder;
    private final Wire wire;

    BuilderRehearsal(WorkerBuilder<?> builder) {
        this.builder = builder;
        wire = builder.client.wire;
    }

    @Override
    public ByteString encode(Object value) {
        return wire.bodies.encode(value);
    }

    @Override
    public <T> T decode(ByteString bytes, String contentType, TypeRef<T> type) {
        return wire.bodies.decode(bytes, contentType, type);
    }

    @Override
    public CommitRequest run(Delivery given) {
        Function<Task, Verdict> work = builder.work();
        Delivery.Builder delivery = given.toBuilder();
        if (given.getMessage().getQueue().isEmpty()) {
            delivery.setMessage(given.getMessage().toBuilder().setQueue(builder.queues.iterator().next()));
        }
        if (given.hasSaga()) {
            SagaKey key = given.getSaga().getSaga();
            delivery.setSaga(given.getSaga().toBuilder().setSaga(wire.key(key.getDefinition(), key.getId())));
        }
        try {
            return wire.hooks.handle(new Task(delivery.build(), new Cancellation(), wire), work).asCommit();
        } catch (TaskException error) {
            return Verdict.failed(error).asCommit();
        }
    }
}
