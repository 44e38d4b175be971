package io.github.ticketrail.client;

import io.github.ticketrail.client.Outgoing.Operation;
import io.github.ticketrail.v1.CancelSagaResponse;
import io.github.ticketrail.v1.StartSagaResponse;
import java.time.Duration;
import java.util.Optional;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** The sagas of one definition. Definitions are stored with {@code rail apply}. */
public final class Saga {
    private final TicketrailClient client;
    private final String definition;

    Saga(TicketrailClient client, String definition) {
        this.client = client;
        this.definition = Wire.required("the definition of a saga", definition);
    }

    /** Returns the name of the definition. */
    public String definition() {
        return definition;
    }

    /**
     * Starts a saga under your own id, such as an order number. A second start with the same id and input finds the first saga,
     * so a start can be repeated. A {@code byte[]} is sent as it is, and any other input as JSON.
     */
    public Started start(String id, Object input) {
        return start(id, input, StartOptions.create());
    }

    /** As {@link #start(String, Object)}, with options. */
    public Started start(String id, Object input, StartOptions options) {
        record Result(boolean isAlreadyStarted, SagaInfo.Phase phase) implements Started {}
        StartSagaResponse started = hooked(
                Operation.START, headers -> client.sharing.start(headers.addTo(options.toWire(client.wire, definition, id, input))));
        return new Result(started.getAlreadyStarted(), SagaInfo.Phase.of(started.getPhase()));
    }

    /** Completes a step that no worker has, such as a signal. It may come before the saga has reached that step. */
    public void signal(String id, String step) {
        signal(id, step, null);
    }

    /** As {@link #signal(String, String)}, with an output for later steps. */
    public void signal(String id, String step, @Nullable Object output) {
        hooked(Operation.SIGNAL, headers -> client.calls.complete(client.wire.signal(definition, id, step, output)));
    }

    /** Fails a step that no worker has, such as a signal. */
    public void fail(String id, String step, String code, String text) {
        hooked(Operation.SIGNAL, headers -> client.calls.complete(client.wire.fail(definition, id, step, code, text)));
    }

    /**
     * Cancels a saga: its steps are undone. If it has not started yet, it never will. Once its pivot has begun, this is refused
     * with {@code TOO_LATE}. After a restore, a marked saga becomes stuck instead; the phase in the result tells the two apart.
     */
    public Cancelled cancel(String id, String reason) {
        record Result(boolean isNeverStarted, SagaInfo.Phase phase) implements Cancelled {}
        CancelSagaResponse cancelled = hooked(Operation.CANCEL, headers -> client.calls.cancel(client.wire.cancel(definition, id, reason)));
        return new Result(cancelled.getNeverStarted(), SagaInfo.Phase.of(cancelled.getPhase()));
    }

    /** Returns where a saga is now. If there is none with this id, it is refused with {@code SAGA_NOT_FOUND}. */
    public SagaInfo get(String id) {
        return look(id, 0);
    }

    /** Waits until a saga is completed or compensated. The result is empty if the time is over first; the saga goes on. */
    public Optional<SagaInfo> await(String id, Duration timeout) {
        return Calls.await(timeout, hold -> Optional.of(look(id, hold)).filter(SagaInfo::isFinished));
    }

    private <T> T hooked(Operation operation, Function<Headers, T> call) {
        return client.wire.hooks.direct(operation, definition, 1, call);
    }

    private SagaInfo look(String id, long hold) {
        return new SagaInfo(client.calls.getSaga(client.wire.key(definition, id), hold).getSaga(), client.wire.bodies);
    }
}
