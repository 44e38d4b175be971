package io.github.ticketrail.spring;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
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

    /** A call that has joined a transaction from inside one of another manager, and the resources that were there before it. */
    private record Join(TransactionExecution execution, List<Object> resources) {}

    /** It learns of the end before any callback of the application does. */
    private static final class Watched implements TransactionSynchronization {
        private final TransactionExecution execution;
        private final @Nullable Watched outer;
        /** What was bound to the thread when it began, such as the holder of its connection. */
        private final List<Object> resources = List.copyOf(TransactionSynchronizationManager.getResourceMap().values());
        private final List<Join> joins = new ArrayList<>();
        private boolean hasEnded;
        private boolean isSuspended;

        Watched(TransactionExecution execution, @Nullable Watched outer) {
            this.execution = execution;
            this.outer = outer;
        }

        /** Whether a transaction of another manager has begun inside this one. Only the suspension shows one that is not watched. */
        boolean isOuter() {
            return isSuspended || this != current();
        }

        @Nullable Join openJoin() {
            return joins.stream().filter(join -> !join.execution.isCompleted()).reduce((earlier, later) -> later).orElse(null);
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

    /** Whether this resource's transaction runs its callbacks after a commit or a rollback. Without one, the innermost counts. */
    static boolean hasEnded(@Nullable Object resource) {
        Watched owner = owner(resource);
        Watched watched = owner == null ? current() : owner;
        return watched != null && watched.hasEnded;
    }

    /** Notes that a call has joined this resource's transaction, which is then the innermost again until that call ends. */
    static void joined(Object resource, TransactionExecution call) {
        Watched owner = owner(resource);
        if (owner != null && owner.isOuter()) {
            owner.joins.removeIf(join -> join.execution.isCompleted());
            owner.joins.add(new Join(call, resources()));
        }
    }

    static boolean isJoinedAgain(@Nullable Object resource) {
        Watched owner = owner(resource);
        return owner != null && owner.openJoin() != null;
    }

    /** Whether the innermost transaction is of a manager that is not watched, inside one that is. */
    static boolean isInUnwatched() {
        Watched current = current();
        return current != null && current.isSuspended;
    }

    /** The resources of other transactions that have begun inside this resource's, unless they are read-only or have ended. */
    static List<Object> writingInside(@Nullable Object resource) {
        Watched owner = owner(resource);
        if (owner == null || !owner.isOuter()) {
            return List.of();
        }
        Join join = owner.openJoin();
        List<Object> before = join == null ? resourcesFrom(owner).toList() : join.resources;
        return resources().stream().filter(other -> !contains(before, other) && isWriting(other)).toList();
    }

    private static boolean isWriting(Object resource) {
        Watched owner = owner(resource);
        // Spring ends the synchronization before it runs the last callbacks.
        return owner == null
                ? TransactionSynchronizationManager.isSynchronizationActive()
                        && !TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                : !owner.hasEnded && !owner.execution.isReadOnly();
    }

    /** All that this thread's transactions have bound, also if they are suspended. */
    private static List<Object> resources() {
        return Stream.concat(TransactionSynchronizationManager.getResourceMap().values().stream(), resourcesFrom(current())).toList();
    }

    private static Stream<Object> resourcesFrom(@Nullable Watched inner) {
        return outwardsFrom(inner).flatMap(watched -> watched.resources.stream());
    }

    /** The transaction that has bound a resource. Those inside it only found it there. */
    private static @Nullable Watched owner(@Nullable Object resource) {
        return outwardsFrom(current()).filter(watched -> contains(watched.resources, resource))
                .reduce((inner, outer) -> outer).orElse(null);
    }

    private static Stream<Watched> outwardsFrom(@Nullable Watched inner) {
        return Stream.iterate(inner, Objects::nonNull, watched -> watched.outer);
    }

    private static boolean contains(List<Object> resources, @Nullable Object resource) {
        return resources.stream().anyMatch(bound -> bound == resource);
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
        if (failure == null && execution.isNewTransaction()) {
            Watched watched = new Watched(execution, current());
            if (TransactionSynchronizationManager.isSynchronizationActive()) {
                TransactionSynchronizationManager.registerSynchronization(watched);
            }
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
