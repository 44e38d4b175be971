package io.github.ticketrail.client;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * Builds a worker that carries out steps of sagas, and undoes them. Messages come at least once, and an undo can overtake its
 * step. The participant keeps both from your handlers with an {@link Inbox}: a step that is done does not run again, a step that
 * is undone never runs, and an undo runs only if there may be something to undo.
 *
 * <pre>{@code
 * client.participant(inbox)
 *         .step("money.hold", Order.class, (order, call) -> gateway.hold(call.idempotencyKey(), order.total()))
 *         .undo("money.void", Order.class, (order, call) -> gateway.release(call.forwardKey()))
 *         .stopOnShutdown()
 *         .run();
 * }</pre>
 *
 * <p>It serves at most 16 queues: undos first, then later steps before earlier ones, and none starves.
 */
public final class Participant extends WorkerBuilder<Participant> {
    private record Place(String queue, boolean undo) {}

    private final Inbox inbox;
    private final Map<Place, Contract.Step<?>> steps = new HashMap<>();
    private final Map<String, AskHandler> asks = new HashMap<>();
    private Duration timeout = Duration.ofSeconds(60);

    Participant(TicketrailClient client, Inbox inbox) {
        super(client);
        this.inbox = inbox;
    }

    /** Carries out the steps that come from this queue. The handler gets the saga's input, decoded as {@code type}. */
    public <T> Participant step(String queue, Class<T> type, StepHandler<T> handler) {
        return step(queue, TypeRef.of(type), handler);
    }

    /** As {@link #step(String, Class, StepHandler)}, for a generic type. */
    public <T> Participant step(String queue, TypeRef<T> type, StepHandler<T> handler) {
        return add(new Place(queue, false), new Contract.Plain<>(type, handler));
    }

    /** Undoes the steps that come from this queue. The handler must succeed if there is nothing left to undo. */
    public <T> Participant undo(String queue, Class<T> type, StepHandler<T> handler) {
        return undo(queue, TypeRef.of(type), handler);
    }

    /** As {@link #undo(String, Class, StepHandler)}, for a generic type. */
    public <T> Participant undo(String queue, TypeRef<T> type, StepHandler<T> handler) {
        return add(new Place(queue, true), new Contract.Plain<>(type, handler));
    }

    /**
     * As {@link #step(String, Class, StepHandler)}, but the handler's changes and the record of the call are one transaction. So
     * no call is ever in doubt, as long as the handler changes nothing but this database. It needs a {@link PostgresInbox}.
     */
    public <T> Participant stepInTransaction(String queue, Class<T> type, TransactionHandler<T> handler) {
        return stepInTransaction(queue, TypeRef.of(type), handler);
    }

    /** As {@link #stepInTransaction(String, Class, TransactionHandler)}, for a generic type. */
    public <T> Participant stepInTransaction(String queue, TypeRef<T> type, TransactionHandler<T> handler) {
        return add(new Place(queue, false), new Contract.InTransaction<>(type, handler, transactions(queue, handler)));
    }

    /** As {@link #undo(String, Class, StepHandler)}, but the handler's changes and the record of the undo are one transaction. */
    public <T> Participant undoInTransaction(String queue, Class<T> type, TransactionHandler<T> handler) {
        return undoInTransaction(queue, TypeRef.of(type), handler);
    }

    /** As {@link #undoInTransaction(String, Class, TransactionHandler)}, for a generic type. */
    public <T> Participant undoInTransaction(String queue, TypeRef<T> type, TransactionHandler<T> handler) {
        return add(new Place(queue, true), new Contract.InTransaction<>(type, handler, transactions(queue, handler)));
    }

    /**
     * Finds out whether a call that did not end took effect, for the undos of this queue. If it did, the undo runs at once. If
     * not, the handler is asked again when the timeout is over, and a second no ends the undo.
     */
    public Participant ask(String undoQueue, AskHandler handler) {
        asks.put(undoQueue, handler);
        return this;
    }

    /**
     * Sets the time after which a call has no more effect. Its handler is then told to stop, but Java cannot end it: pass
     * {@link Call#remaining} on to each request that it makes. Default: 60 s.
     */
    public Participant timeout(Duration timeout) {
        this.timeout = Settings.positive("a timeout", timeout);
        return this;
    }

    private HandlerTransactions transactions(String queue, TransactionHandler<?> handler) {
        if (inbox instanceof PostgresInbox postgres) {
            return postgres.transactionsOf(handler);
        }
        throw new IllegalArgumentException("expected a PostgresInbox for the transactions of " + queue + ", but it is in memory");
    }

    private Participant add(Place place, Contract.Step<?> step) {
        if (steps.putIfAbsent(place, step) != null) {
            throw new IllegalArgumentException("expected one handler for " + place.queue + ", but it has two");
        }
        queues.add(place.queue);
        return this;
    }

    /** An inbox in memory may have forgotten an undo. */
    boolean answersChecks() {
        return inbox instanceof PostgresInbox;
    }

    @Override
    Participant self() {
        return this;
    }

    @Override
    @Nullable Runnable upkeep() {
        return inbox instanceof PostgresInbox postgres ? postgres::keepPruningSagas : null;
    }

    @Override
    @Nullable Transactions transactions() {
        boolean areAllInOne = steps.values().stream().allMatch(Contract.InTransaction.class::isInstance);
        return areAllInOne && inbox instanceof PostgresInbox postgres ? postgres.transactions : null;
    }

    @Override
    Function<Task, Verdict> work() {
        if (steps.isEmpty()) {
            throw new IllegalArgumentException("expected a participant with a step or an undo, but it has none");
        }
        for (String queue : asks.keySet()) {
            if (!steps.containsKey(new Place(queue, true))) {
                throw new IllegalArgumentException("expected the queue of an undo in ask, but " + queue + " has no undo");
            }
        }
        Map<Place, Contract.Step<?>> handlers = Map.copyOf(steps);
        Contract contract = new Contract(inbox, timeout, Map.copyOf(asks));
        return task -> {
            SagaDelivery saga = task.saga().orElseThrow(() -> TaskException.permanent("NO_SAGA",
                    "expected a message of a saga on " + task.queue() + ", but it belongs to none; send it to another queue"));
            Contract.Step<?> step = handlers.get(new Place(task.queue(), saga.isUndo()));
            if (step == null) {
                String what = saga.isUndo() ? "an undo" : "a step";
                throw TaskException.permanent(
                        "NO_HANDLER", "expected a handler for " + what + " on " + task.queue() + ", but this worker has none");
            }
            if (task.delivery.getSaga().getCheck()) {
                return contract.check(saga);
            }
            return saga.isUndo() ? contract.undo(saga, step) : contract.step(saga, step);
        };
    }
}
