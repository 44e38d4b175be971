package io.github.ticketrail.client;

import io.github.ticketrail.client.Outgoing.Operation;
import io.github.ticketrail.v1.CancelSagaRequest;
import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.SagaPart;
import io.github.ticketrail.v1.StepFailure;
import java.sql.Connection;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;

/**
 * Sends, publishes and changes sagas if and only if your PostgreSQL transaction commits. Each call writes a row, which the relay,
 * {@code rail outbox run}, forwards. None calls the cluster.
 *
 * <pre>{@code
 * client.outbox(connection).saga("order").start("o-17", order);
 * }</pre>
 *
 * <p>A call throws a {@link RefusedException} for a value beyond the server's limits, an {@link IllegalStateException} if no
 * transaction is open, and an {@link OutboxException} if the database refuses the row. Roll back then.
 */
public final class Outbox {
    /** Finds the caller's transaction. Implement it for a framework that keeps one for each thread. */
    @FunctionalInterface
    public interface Transaction {
        /** Calls {@code work} with the connection of the open transaction, and leaves both open. Throws if there is none. */
        void join(Transactions.Work<?> work) throws Exception;
    }

    private final Wire wire;
    private final Transaction transaction;
    private final int maxBodyBytes;

    Outbox(Wire wire, Transaction transaction, int maxBodyBytes) {
        this.wire = wire;
        this.transaction = transaction;
        this.maxBodyBytes = maxBodyBytes;
    }

    /**
     * Returns the SQL that creates or upgrades the outbox, for your own migrations. It is one statement, which Spring's scripts can
     * run too. The resource {@code io/github/ticketrail/client/install-outbox.sql} has the same one in dollar quotes.
     */
    public static String schema() {
        return Schemas.OUTBOX.sql();
    }

    /**
     * Creates the outbox and the table of the {@link PostgresInbox}, or what they lack. Several programs may call this at once.
     *
     * @throws OutboxException if the database refuses it, or does not answer
     */
    public static void install(DataSource database) {
        // A transaction for each, since a running handler may hold a lock on one table and wait for the other.
        install(work -> new JdbcTransactions(database).run(db -> work.run(InboxTable.beginOwn(db).connection())));
    }

    /** As {@link #install(DataSource)}, in the open transaction of a connection, such as that of a migration. */
    public static void install(Connection transaction) {
        install(work -> work.run(transaction));
    }

    private static void install(Transaction transaction) {
        for (Schemas schema : Schemas.values()) {
            OutboxTable.join(transaction, "install the table " + schema.table, schema::install);
        }
    }

    /** Returns an outbox for servers whose {@code max_body_bytes} is not the default of 1 MiB. This one stays as it is. */
    public Outbox withMaxBodyBytes(int bytes) {
        return new Outbox(wire, transaction, Settings.within("a limit of bodies", bytes, 1, 4 << 20));
    }

    /** Returns the queue with this name. */
    public Queue queue(String name) {
        return new Queue(name);
    }

    /** Returns the topic with this name. */
    public Topic topic(String name) {
        return new Topic(name);
    }

    /** Returns the sagas of the definition with this name. */
    public Saga saga(String definition) {
        return new Saga(definition);
    }

    /** A queue, through the outbox. */
    public final class Queue {
        private final String name;

        private Queue(String name) {
            this.name = name;
        }

        /** Sends a body, or a {@link Message} with options, when the transaction commits. A delay counts from now. */
        public void send(Object message) {
            write(Operation.SEND, name, () -> Commit.create().enqueue(name, message).toWire(wire));
        }
    }

    /** A topic, through the outbox. */
    public final class Topic {
        private final String name;

        private Topic(String name) {
            this.name = name;
        }

        /** Publishes an event when the transaction commits. */
        public void publish(Event event) {
            write(Operation.PUBLISH, name, () -> Commit.create().publish(name, event).toWire(wire));
        }
    }

    /** The sagas of one definition, through the outbox. The changes of one saga arrive in the order of their commits. */
    public final class Saga {
        private final String definition;

        private Saga(String definition) {
            this.definition = Wire.required("the definition of a saga", definition);
        }

        /** Starts a saga under your own id when the transaction commits. */
        public void start(String id, Object input) {
            start(id, input, StartOptions.create());
        }

        /** As {@link #start(String, Object)}, with options. */
        public void start(String id, Object input, StartOptions options) {
            change(Operation.START, () -> SagaPart.newBuilder().setStart(options.toWire(wire, definition, id, input)));
        }

        /** Completes a step that no worker has when the transaction commits. */
        public void signal(String id, String step) {
            signal(id, step, null);
        }

        /** As {@link #signal(String, String)}, with an output for later steps. */
        public void signal(String id, String step, @Nullable Object output) {
            change(Operation.SIGNAL, () -> SagaPart.newBuilder().setComplete(wire.signal(definition, id, step, output)));
        }

        /** Fails a step that no worker has when the transaction commits. The text has at most 512 bytes. */
        public void fail(String id, String step, String code, String text) {
            change(Operation.SIGNAL, () -> SagaPart.newBuilder().setComplete(wire.completion(definition, id, step)
                    .setFailure(StepFailure.newBuilder()
                            .setCode(Wire.required("the code of a failure", code))
                            .setText(Wire.required("the text of a failure", text)))));
        }

        /** Cancels a saga when the transaction commits. The reason has at most 512 bytes. */
        public void cancel(String id, String reason) {
            change(Operation.CANCEL, () -> SagaPart.newBuilder().setCancel(CancelSagaRequest.newBuilder()
                    .setSaga(wire.key(definition, id))
                    .setReason(Wire.required("the reason of a cancel", reason))));
        }

        private void change(Operation operation, Supplier<SagaPart.Builder> part) {
            write(operation, definition, () -> CommitRequest.newBuilder().setNamespace(wire.namespace).addSaga(part.get()).build());
        }
    }

    /** It encodes and checks within the transaction, so that a framework learns of each failure. */
    private void write(Operation operation, String destination, Supplier<CommitRequest> change) {
        wire.hooks.send(new Outgoing(operation, destination, 1, Outgoing.Via.OUTBOX), headers -> {
            OutboxTable.join(transaction, "write to the table ticketrail_outbox", db -> {
                CommitRequest parts = headers.addTo(change.get());
                Limits.check(parts, maxBodyBytes);
                return OutboxTable.insert(db, operation, parts);
            });
            return null;
        });
    }
}
