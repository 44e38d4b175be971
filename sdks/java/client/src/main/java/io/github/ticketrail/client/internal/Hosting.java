package io.github.ticketrail.client.internal;

import io.github.ticketrail.client.Transactions;
import io.github.ticketrail.client.Worker;
import io.github.ticketrail.client.WorkerBuilder;
import java.sql.Connection;
import java.util.List;
import java.util.Objects;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** What a framework that runs workers needs of them, and the public API does not offer. */
public abstract class Hosting {
    /** Runs before its thread waits for the result of a message or a saga. */
    public static final ThreadLocal<@Nullable Runnable> BEFORE_AWAIT = new ThreadLocal<>();

    private static volatile @Nullable Hosting instance;

    /** Only the SDK extends this class. */
    protected Hosting() {}

    /** Called when the class of the builders is loaded. */
    public static void install(Hosting installed) {
        instance = installed;
    }

    /** Returns the SDK's instance, once a builder exists. */
    public static Hosting get() {
        return Objects.requireNonNull(instance);
    }

    /** Returns how many handlers can run at a time, overdue ones included. */
    public abstract int maxHandlers(WorkerBuilder<?> builder);

    /** Returns the inbox's transactions, if all handlers run in them. */
    public abstract @Nullable Transactions transactions(WorkerBuilder<?> builder);

    /** Limits these workers together to {@code connections} running handlers. */
    public abstract void shareConnections(List<WorkerBuilder<?>> builders, int connections);

    /**
     * Notes the connection of this thread's new transaction. Returns what to run before that ends; null unless it is the outermost one
     * of a handler that shares connections.
     */
    public abstract @Nullable Runnable transactionBegan(Supplier<Connection> connection);

    /** Keeps counted leases during the JVM's shutdown, until the framework closes the client. */
    public abstract void promiseToCloseClient(WorkerBuilder<?> builder);

    /** Returns whether the worker has ended because all its handlers hung. */
    public abstract boolean hasHung(Worker worker);

    /** Returns whether a handler still runs, also after the worker's end. */
    public abstract boolean hasRunningHandlers(Worker worker);
}
