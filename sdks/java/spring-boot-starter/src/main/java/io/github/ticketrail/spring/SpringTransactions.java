package io.github.ticketrail.spring;

import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.Transactions;
import java.io.Flushable;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.interceptor.DelegatingTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Runs the inbox and the outbox in Spring's transactions. Declare one as a bean to choose among several databases or transaction
 * managers.
 */
public final class SpringTransactions implements Transactions, Flushable {
    private static final TransactionDefinition NEW =
            new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
    static final TransactionDefinition CURRENT = new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_MANDATORY);
    private static final String READ_ONLY = "25006";
    /** A chain of causes can be a cycle. */
    private static final int DEPTH = 32;
    private static final ThreadLocal<@Nullable Running> RUNNING = new ThreadLocal<>();

    /** A transaction of the inbox. {@code holder} is what its manager has bound to the thread. */
    private record Running(SpringTransactions transactions, TransactionStatus status, @Nullable Object holder) {}

    private final DataSource database;
    private final PlatformTransactionManager manager;
    private final TransactionDefinition definition;

    private SpringTransactions(DataSource database, PlatformTransactionManager manager, TransactionDefinition definition) {
        this.database = database;
        this.manager = manager;
        this.definition = definition;
    }

    /** Returns the transactions of {@code manager}, which must be the JDBC or JPA transaction manager of {@code database}. */
    public static SpringTransactions of(DataSource database, PlatformTransactionManager manager) {
        // A manager binds its connection to the target of such a proxy.
        DataSource target = database instanceof TransactionAwareDataSourceProxy proxy ? proxy.getTargetDataSource() : database;
        TransactionWatch.watch(manager);
        return new SpringTransactions(Objects.requireNonNull(target), manager, NEW);
    }

    /** Those of the application's only database. {@code hint} ends the error if there is none. */
    static SpringTransactions ofOnly(
            ObjectProvider<DataSource> databases, ObjectProvider<PlatformTransactionManager> managers, String use, String hint) {
        return of(only(databases, "DataSource for " + use, hint), only(managers, "PlatformTransactionManager for " + use, hint));
    }

    private static <T> T only(ObjectProvider<T> beans, String what, String hint) {
        return beans.getIfUnique(() -> {
            long found = beans.stream().count();
            throw new IllegalStateException("expected one " + what + ", but there are " + found + "; "
                    + (found == 0 ? hint : "choose one with a bean SpringTransactions.of(...)"));
        });
    }

    /**
     * Returns an outbox whose calls join the current transaction, as a method with {@code Propagation.MANDATORY} does: without one
     * they throw {@link IllegalTransactionStateException}, and a call that fails marks it for rollback. They also throw if the
     * innermost open transaction is a writing one of another database.
     */
    public Outbox outbox(TicketrailClient client) {
        return client.outbox(this::join);
    }

    DataSource database() {
        return database;
    }

    /** The same, with the isolation level, the timeout, the name and the labels of a handler's method. */
    SpringTransactions with(TransactionAttribute attribute) {
        return new SpringTransactions(database, manager, new DelegatingTransactionAttribute(attribute) {
            private static final long serialVersionUID = 1L;

            @Override
            public int getPropagationBehavior() {
                return PROPAGATION_REQUIRES_NEW;
            }
        });
    }

    /** Whether the methods of that manager join these transactions. */
    @SuppressWarnings("ReferenceEquality") // Two pools or managers may be equal without sharing a transaction.
    boolean isJoinedBy(@Nullable TransactionManager other) {
        return other == manager || (other instanceof ResourceTransactionManager its && manager instanceof ResourceTransactionManager own
                && its.getResourceFactory() == own.getResourceFactory());
    }

    /** Refuses a call that would join the inbox's transaction at a lower isolation level than its own. */
    static void checkJoin(TransactionDefinition call, String name, Supplier<@Nullable TransactionManager> manager) {
        // PostgreSQL has no level below READ COMMITTED.
        SpringTransactions running = call.getIsolationLevel() > TransactionDefinition.ISOLATION_READ_COMMITTED ? running() : null;
        if (running == null || !running.isJoinedBy(manager.get())) {
            return;
        }
        // It may come from the pool or the database.
        int level = Objects.requireNonNull(new JdbcTemplate(running.database).execute(Connection::getTransactionIsolation));
        if (level < call.getIsolationLevel()) {
            String wanted = nameOfLevel(call.getIsolationLevel());
            throw new IllegalTransactionStateException("expected the isolation level " + wanted + " for " + name
                    + ", but it would join the inbox's transaction at " + nameOfLevel(level)
                    + "; give the method with inTransaction @Transactional(isolation = " + wanted + ")");
        }
    }

    static String nameOfLevel(int level) {
        return Stream.of(Isolation.values()).filter(isolation -> isolation.value() == level).map(Isolation::name)
                .findFirst().orElse(Integer.toString(level));
    }

    /** Those whose transaction a method on this thread would join; null if the inbox has none open, or that is suspended. */
    @SuppressWarnings("ReferenceEquality") // Each transaction has a holder of its own.
    private static @Nullable SpringTransactions running() {
        Running running = RUNNING.get();
        boolean isBound = running != null && running.holder == TransactionSynchronizationManager.getResource(running.transactions.database);
        return isBound && !TransactionWatch.hasEnded(running.holder) ? running.transactions : null;
    }

    /** The current transaction's connection, whose statements get the time that is left if that has a timeout. */
    Connection timed(Connection db) {
        if (!(TransactionSynchronizationManager.getResource(database) instanceof ConnectionHolder holder) || !holder.hasTimeout()) {
            return db;
        }
        InvocationHandler timing = (proxy, method, arguments) -> {
            Object result = AopUtils.invokeJoinpointUsingReflection(db, method, arguments);
            if (result instanceof Statement statement) {
                DataSourceUtils.applyTransactionTimeout(statement, database);
            }
            return result;
        };
        return (Connection) Proxy.newProxyInstance(Connection.class.getClassLoader(), new Class<?>[] {Connection.class}, timing);
    }

    private void join(Work<?> work) throws Exception {
        Object holder = TransactionSynchronizationManager.getResource(database);
        if (TransactionWatch.hasEnded(holder)) {
            throw new IllegalTransactionStateException("expected an open transaction for the outbox, but it has ended; "
                    + "call the outbox before the commit, or in a transaction with Propagation.REQUIRES_NEW");
        }
        InnerTransactions.check(holder, manager);
        TransactionStatus transaction;
        try {
            transaction = manager.getTransaction(CURRENT);
        } catch (IllegalTransactionStateException none) {
            throw new IllegalTransactionStateException(
                    "expected a transaction for the outbox, but there is none to join; call it in a @Transactional method", none);
        }
        // No flush: JPA may be flushing now, if an entity's callback calls the outbox.
        within(transaction, db -> work.run(timed(db)));
        manager.commit(transaction);
    }

    @Override
    public <T> T run(Work<T> work) throws Exception {
        TransactionStatus transaction = manager.getTransaction(definition);
        Running outer = RUNNING.get();
        RUNNING.set(new Running(this, transaction, TransactionSynchronizationManager.getResource(database)));
        try {
            T result = within(transaction, db -> {
                T done = work.run(db);
                flush(transaction);
                return done;
            });
            commit(transaction);
            return result;
        } finally {
            RUNNING.set(outer);
        }
    }

    /** Works on the transaction's connection, and rolls back if that fails. */
    private <T> T within(TransactionStatus transaction, Work<T> work) throws Exception {
        try {
            // Otherwise the row would be written outside the transaction, and nothing would say so.
            if (!TransactionSynchronizationManager.hasResource(database)) {
                Class<?> declared = JoinWatch.watches(manager) ? manager.getClass().getSuperclass() : manager.getClass();
                throw new IllegalStateException("expected the transaction manager of Ticketrail's DataSource, but "
                        + declared.getSimpleName() + " has no connection to it");
            }
            Connection db = DataSourceUtils.doGetConnection(database);
            try {
                return work.run(db);
            } finally {
                DataSourceUtils.releaseConnection(db, database);
            }
        } catch (Exception | Error error) {
            try {
                manager.rollback(transaction);
            } catch (RuntimeException also) {
                error.addSuppressed(also);
            }
            throw error;
        }
    }

    /** Writes the changes that JPA holds back in the inbox's transaction on this thread. The inbox calls this. */
    @Override
    public void flush() {
        Running running = RUNNING.get();
        if (running != null) {
            flush(running.status);
        }
    }

    /** JPA writes a handler's changes late. If they are wrong, the handler has failed: the inbox is not down. */
    private static void flush(TransactionStatus transaction) {
        try {
            transaction.flush();
        } catch (RuntimeException error) {
            throw find(TaskException.class, error).orElseGet(() -> failureOfHandler(error));
        }
    }

    private void commit(TransactionStatus transaction) {
        AtomicBoolean isRolledBack = new AtomicBoolean();
        if (TransactionSynchronizationManager.isSynchronizationActive()) {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCompletion(int status) {
                    isRolledBack.set(status == STATUS_ROLLED_BACK);
                }
            });
        }
        try {
            manager.commit(transaction);
        } catch (UnexpectedRollbackException error) {
            String text = "expected to commit, but the transaction is marked for rollback; did the handler catch an exception?";
            throw TaskException.retry("ROLLED_BACK", text).because(error);
        } catch (RuntimeException error) {
            Optional<TaskException> verdict = find(TaskException.class, error);
            if (verdict.isPresent()) {
                throw isRolledBack.get() ? verdict.get() : failureOfHandler(error);
            }
            // The inbox judges the database's errors. Any other comes from a callback of the application. So does "read-only":
            // the inbox has just written in this transaction.
            boolean isOfDatabase = find(SQLException.class, error).filter(sql -> !READ_ONLY.equals(sql.getSQLState())).isPresent();
            throw isOfDatabase ? error : failureOfHandler(error);
        }
    }

    /** The outermost exception of this type in a chain of causes. */
    static <T extends Throwable> Optional<T> find(Class<T> type, Throwable error) {
        return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(DEPTH)
                .filter(type::isInstance).map(type::cast).findFirst();
    }

    /** Always a retry: a callback may run after the commit, when a permanent failure would deny an effect. */
    private static TaskException failureOfHandler(RuntimeException error) {
        String code = error.getClass().getSimpleName();
        return TaskException.retry(code, Objects.requireNonNullElse(error.getMessage(), code)).because(error);
    }
}
