package io.github.ticketrail.client.internal;

import java.util.concurrent.Callable;
import java.util.function.BooleanSupplier;
import org.jspecify.annotations.Nullable;

/** Refuses a direct call inside a database transaction, whose rollback would not take the call back. */
public final class DirectCalls {
    private static final ThreadLocal<Boolean> IN_INBOX = new ThreadLocal<>();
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

    /** Throws {@link IllegalStateException} if the current thread is in a transaction, as far as the SDK can see. */
    public static void requireNoTransaction(String operation) {
        boolean inInbox = IN_INBOX.get() != null;
        if (inInbox || inFramework.getAsBoolean()) {
            throw new IllegalStateException("a direct " + operation + " inside a transaction would survive its rollback; use the Outbox, or "
                    + (inInbox ? "return a Commit" : "make the call after the commit"));
        }
    }
}
