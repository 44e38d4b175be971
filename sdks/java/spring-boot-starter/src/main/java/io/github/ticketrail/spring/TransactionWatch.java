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
        return TransactionSynchronizationManager.isActualTransactionActive() && !hasEnded();
    }

    /** Whether this thread runs the callbacks after a commit or a rollback. */
    static boolean hasEnded() {
        Watched current = current();
        return current != null && current.hasEnded;
    }

    /** Whether this bound resource belongs to a transaction inside which another manager has begun one. */
    static boolean isOfOuterTransaction(@Nullable Object resource) {
        for (Watched watched = current(); watched != null; watched = watched.outer) {
            if (watched.isSuspended && watched.resources.stream().anyMatch(bound -> bound == resource)) {
                return true;
            }
        }
        return false;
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
