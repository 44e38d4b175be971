package io.github.ticketrail.spring;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Objects;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.jdbc.datasource.JdbcTransactionObjectSupport;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/**
 * Tells a transaction that is open from one that has ended. While Spring runs the callbacks after a commit or a rollback, it still
 * reports the transaction as active and lets methods join it, though nothing commits their changes. Nor does it say which
 * transaction is the innermost: one of another database leaves the connection of the outer one bound to the thread.
 */
@SuppressWarnings("ReferenceEquality") // Transactions, calls and resources are told apart by their identity.
final class TransactionWatch implements TransactionExecutionListener {
    private static final TransactionWatch LISTENER = new TransactionWatch();
    private static final ThreadLocal<@Nullable Watched> INNERMOST = new ThreadLocal<>();
    private static final boolean HAS_JDBC =
            ClassUtils.isPresent("org.springframework.jdbc.datasource.ConnectionHolder", TransactionWatch.class.getClassLoader());

    /**
     * A call that has joined the transaction of {@code holder}, and the resources that were there before it. One without a holder has
     * suspended the innermost transaction.
     */
    private record Call(TransactionExecution execution, @Nullable Object holder, List<Object> resources, CallSite site) {}

    /** {@code writing} has the resources of other transactions, unless they are read-only or have ended. */
    record Inside(List<Object> writing, boolean isJoinedAgain, boolean isInUnseenJoin) {
        static final Inside NOTHING = new Inside(List.of(), false, false);
    }

    /** It learns of the end before any callback of the application does. */
    private static final class Watched implements TransactionSynchronization {
        private final TransactionExecution execution;
        private final @Nullable Watched outer;
        /** What was bound to the thread when it began, such as the holder of its connection. */
        private final List<Object> resources = List.copyOf(TransactionSynchronizationManager.getResourceMap().values());
        private final CallSite site;
        /** Those made while it was the innermost that is watched, the latest first. */
        private final Deque<Call> calls = new ArrayDeque<>();
        private boolean hasEnded;
        private boolean isSuspended;

        Watched(TransactionExecution execution, @Nullable Watched outer) {
            this.execution = execution;
            this.outer = outer;
            site = outer == null ? CallSite.ofMethod() : CallSite.here();
        }

        /** Whether a transaction of another manager has begun inside this one. Only the suspension shows one that is not watched. */
        boolean isOuter() {
            return isSuspended || this != current();
        }

        Deque<Call> openCalls() {
            calls.removeIf(call -> call.execution.isCompleted());
            return calls;
        }

        CallSite lastSeen() {
            return openCalls().isEmpty() ? site : calls.getFirst().site;
        }

        /** Notes the innermost {@code @Transactional} method, if it has joined a transaction since the last call that was seen. */
        void noteMethod() {
            CallSite start = CallSite.ofMethod();
            TransactionStatus method = start.method();
            if (method != null && method != lastSeen().method() && !method.isNewTransaction()) {
                noteJoin(method, () -> start);
            }
        }

        void noteJoin(TransactionExecution call, Supplier<CallSite> where) {
            Object holder = holderOf(call);
            if (holder != null && (holder != holderOf(execution) || !openCalls().isEmpty())) {
                openCalls().push(new Call(call, holder, resources(), where.get()));
            }
        }

        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }

        @Override
        public void suspend() {
            noteMethod();
            calls.push(new Call(execution, null, List.of(), CallSite.here()));
            isSuspended = true;
        }

        @Override
        public void resume() {
            calls.removeIf(call -> call.holder == null);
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

    /** A read-only transaction does not count: it has no changes that a rollback could take back. */
    static boolean isWriting() {
        return TransactionSynchronizationManager.isActualTransactionActive()
                && !TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                && !hasEnded(null);
    }

    /** Whether this resource's transaction runs its callbacks after a commit or a rollback. Without one, the innermost counts. */
    static boolean hasEnded(@Nullable Object resource) {
        Watched owner = owner(resource);
        Watched watched = owner == null ? current() : owner;
        return watched != null && watched.hasEnded;
    }

    /** Notes that a call has joined a transaction, which is then the innermost again until that call ends. */
    static void joined(TransactionExecution call) {
        Watched current = current();
        if (current != null) {
            current.noteMethod();
            current.noteJoin(call, CallSite::here);
        }
    }

    private static @Nullable Object holderOf(TransactionExecution execution) {
        return HAS_JDBC && execution instanceof DefaultTransactionStatus call && call.hasTransaction()
                && call.getTransaction() instanceof JdbcTransactionObjectSupport jdbc && jdbc.hasConnectionHolder()
                ? jdbc.getConnectionHolder() : null;
    }

    /** Whether the innermost transaction is of a manager that is not watched, inside one that is. */
    static boolean isInUnwatched() {
        Watched current = current();
        return current != null && current.isSuspended;
    }

    /** Says what has begun, or was joined, inside this resource's transaction and inside the last call that joined it. */
    static Inside inside(@Nullable Object resource) {
        Watched current = current();
        Watched owner = owner(resource);
        if (current == null || owner == null) {
            return Inside.NOTHING;
        }
        current.noteMethod();
        List<Call> calls = outwardsFrom(current).takeWhile(watched -> watched != owner.outer)
                .flatMap(watched -> watched.openCalls().stream()).toList();
        if (calls.isEmpty() && !owner.isOuter()) {
            return Inside.NOTHING;
        }
        // Such a template may have joined any transaction, so the joins around it prove nothing.
        boolean isInUnseenJoin = CallSite.here().isInTemplateSince(current.lastSeen());
        List<Call> joins = isInUnseenJoin ? List.of() : calls.stream().filter(call -> call.holder != null).toList();
        Call own = joins.stream().filter(join -> join.holder == resource).findFirst().orElse(null);
        List<Object> before = own == null ? resourcesFrom(owner).toList() : own.resources;
        Stream<Object> begun = owner.isOuter() ? resources().stream().filter(other -> !contains(before, other)) : Stream.empty();
        Stream<Object> joined = joins.stream().takeWhile(join -> join != own).filter(join -> !join.execution.isReadOnly())
                .map(Call::holder);
        return new Inside(Stream.concat(begun, joined).filter(TransactionWatch::isWriting).toList(), own != null, isInUnseenJoin);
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
        } else if (failure == null) {
            // A call with NESTED has made a savepoint.
            joined(execution);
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
