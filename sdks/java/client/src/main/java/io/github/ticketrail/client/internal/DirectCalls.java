package io.github.ticketrail.client.internal;

import java.lang.System.Logger.Level;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import org.jspecify.annotations.Nullable;

/** Warns, once for each process, of a direct call that is made inside a database transaction. */
public final class DirectCalls {
    private static final ThreadLocal<Boolean> IN_INBOX = new ThreadLocal<>();
    private static final AtomicBoolean WARNED = new AtomicBoolean();
    private static volatile BooleanSupplier inFramework = () -> false;

    private DirectCalls() {}

    /** Sets how to tell that the current thread is in a transaction of a framework. */
    public static void watch(BooleanSupplier isInTransaction) {
        inFramework = isInTransaction;
    }

    /** Runs a handler that is in the inbox's transaction. */
    public static <T extends @Nullable Object> T inInbox(Callable<T> handler) throws Exception {
        IN_INBOX.set(true);
        try {
            return handler.call();
        } finally {
            IN_INBOX.remove();
        }
    }

    /** Returns whether the current thread is in a transaction, as far as the SDK can see. */
    public static boolean isInTransaction() {
        return IN_INBOX.get() != null || inFramework.getAsBoolean();
    }

    /** Logs the warning if it is due. */
    public static void warnInTransaction(String call) {
        if (!WARNED.get() && isInTransaction() && !WARNED.getAndSet(true)) {
            System.getLogger("io.github.ticketrail.client").log(Level.WARNING, "a direct call inside a transaction takes effect "
                    + "even if the transaction rolls back; use the Outbox, or return a Commit from a handler: " + call.strip());
        }
    }
}
