package io.github.ticketrail.spring;

import java.util.ArrayList;
import java.util.List;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Tells a transaction that is open from one that has ended. While Spring runs the callbacks after a commit or a rollback, it still
 * reports the transaction as active and lets methods join it, though nothing commits their changes. Nor does it say which
 * transaction is the innermost: one of another database leaves the connection of the outer one bound to the thread.
 */
final class TransactionWatch implements TransactionExecutionListener {
    private static final TransactionWatch LISTENER = new TransactionWatch();
    private static final ThreadLocal<@Nullable Watched> INNERMOST = new ThreadLocal<>();

    /** It learns of the end before any callback of the application does. */
    private static final class Watched implements TransactionSynchronization {
        private final TransactionExecution execution;
        private final @Nullable Watched outer;
        /** What was bound to the thread when it began, such as the holder of its connection. */
        private final List<Object> resources = List.copyOf(TransactionSynchronizationManager.getResourceMap().values());
        private boolean hasEnded;
        private boolean isSuspended;

        Watched(TransactionExecution execution, @Nullable Watched outer) {
            this.execution = execution;
            this.outer = outer;
        }

        boolean holds(@Nullable Object resource) {
            return resources.stream().anyMatch(bound -> bound == resource);
        }

        /** Whether the resource belongs to a transaction around this one. */
        boolean inherits(@Nullable Object resource) {
            return outer != null && outer.holds(resource);
        }

        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }

        @Override
        public void suspend() {
            isSuspended = true;
        }

        @Override
        public void resume() {
            isSuspended = false;
        }

        @Override
        public void afterCommit() {
            hasEnded = true;
        }

        @Override
        public void afterCompletion(int status) {
            hasEnded = true;
        }
    }

    private TransactionWatch() {}

    /** Watches the transactions that this manager begins from now on. */
    static synchronized void watch(PlatformTransactionManager manager) {
        if (manager instanceof ConfigurableTransactionManager own && !own.getTransactionExecutionListeners().contains(LISTENER)) {
            // Its list may be immutable.
            List<TransactionExecutionListener> listeners = new ArrayList<>(own.getTransactionExecutionListeners());
            listeners.add(0, LISTENER);
            own.setTransactionExecutionListeners(listeners);
        }
    }

    static boolean isOpen() {
        return TransactionSynchronizationManager.isActualTransactionActive() && !hasEnded(null);
    }

    /** Whether this thread runs the callbacks after a commit or a rollback, other than those inside this resource's transaction. */
    static boolean hasEnded(@Nullable Object resource) {
        Watched innermost = innermost(resource);
        return innermost != null && innermost.hasEnded;
    }

    /** Whether this bound resource belongs to a transaction inside which one of another manager is open. */
    static boolean isOfOuterTransaction(@Nullable Object resource) {
        Watched innermost = innermost(resource);
        // Only its suspension shows a manager that is not watched. One that has ended resumes it after its callbacks.
        return innermost != null
                && (innermost.inherits(resource) || (innermost == current() && innermost.isSuspended && innermost.holds(resource)));
    }

    /** Skips the transactions of other managers that have ended inside that of this resource. */
    private static @Nullable Watched innermost(@Nullable Object resource) {
        Watched watched = current();
        if (watched != null && !watched.isSuspended) {
            while (watched != null && watched.hasEnded && watched.inherits(resource)) {
                watched = watched.outer;
            }
        }
        return watched;
    }

    /** Skips a transaction of whose end no listener was told. */
    private static @Nullable Watched current() {
        Watched watched = INNERMOST.get();
        while (watched != null && watched.execution.isCompleted()) {
            watched = watched.outer;
        }
        return watched;
    }

    @Override
    public void afterBegin(TransactionExecution execution, @Nullable Throwable failure) {
        if (failure == null && execution.isNewTransaction() && TransactionSynchronizationManager.isSynchronizationActive()) {
            Watched watched = new Watched(execution, current());
            TransactionSynchronizationManager.registerSynchronization(watched);
            INNERMOST.set(watched);
        }
    }

    /** Spring calls this and {@link #afterRollback} after all synchronizations. */
    @Override
    public void afterCommit(TransactionExecution execution, @Nullable Throwable failure) {
        forget(execution);
    }

    @Override
    public void afterRollback(TransactionExecution execution, @Nullable Throwable failure) {
        forget(execution);
    }

    private static void forget(TransactionExecution execution) {
        Watched current = current();
        if (current != null && current.execution == execution) {
            INNERMOST.set(current.outer);
        }
    }
}
