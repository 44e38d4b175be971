package io.github.ticketrail.spring;

import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.client.Transactions;
import java.sql.SQLException;
import java.util.Objects;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Runs the inbox in Spring's transactions. Declare one as a bean to choose among several databases or transaction managers. */
public final class SpringTransactions implements Transactions {
    private static final TransactionDefinition NEW =
            new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_REQUIRES_NEW);

    private final DataSource database;
    private final PlatformTransactionManager manager;

    private SpringTransactions(DataSource database, PlatformTransactionManager manager) {
        this.database = database;
        this.manager = manager;
    }

    /** Returns the transactions of {@code manager}, which must be the JDBC or JPA transaction manager of {@code database}. */
    public static SpringTransactions of(DataSource database, PlatformTransactionManager manager) {
        // A manager binds its connection to the target of such a proxy.
        DataSource target = database instanceof TransactionAwareDataSourceProxy proxy ? proxy.getTargetDataSource() : database;
        return new SpringTransactions(Objects.requireNonNull(target), manager);
    }

    @Override
    public <T> T run(Work<T> work) throws Exception {
        TransactionStatus transaction = manager.getTransaction(NEW);
        T result;
        try {
            // Otherwise the record would be written outside the transaction, and nothing would say so.
            if (!TransactionSynchronizationManager.hasResource(database)) {
                throw new IllegalStateException("expected the transaction manager of the inbox's DataSource, but "
                        + manager.getClass().getSimpleName() + " has no connection to it");
            }
            result = work.run(DataSourceUtils.doGetConnection(database));
            flush(transaction);
        } catch (Exception | Error error) {
            try {
                manager.rollback(transaction);
            } catch (RuntimeException also) {
                error.addSuppressed(also);
            }
            throw error;
        }
        commit(transaction);
        return result;
    }

    /** JPA writes a handler's changes late. If they are wrong, the handler has failed: the inbox is not down. */
    private static void flush(TransactionStatus transaction) {
        try {
            transaction.flush();
        } catch (RuntimeException error) {
            throw failureOfHandler(error);
        }
    }

    private void commit(TransactionStatus transaction) {
        try {
            manager.commit(transaction);
        } catch (UnexpectedRollbackException error) {
            String text = "expected to commit, but the transaction is marked for rollback; did the handler catch an exception?";
            throw TaskException.retry("ROLLED_BACK", text).because(error);
        } catch (RuntimeException error) {
            // The inbox judges the database's errors. Any other comes from a callback of the application.
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (cause instanceof SQLException) {
                    throw error;
                }
            }
            throw failureOfHandler(error);
        }
    }

    /** Always a retry: a callback may run after the commit, when a permanent failure would deny an effect. */
    private static TaskException failureOfHandler(RuntimeException error) {
        String code = error.getClass().getSimpleName();
        return TaskException.retry(code, Objects.requireNonNullElse(error.getMessage(), code)).because(error);
    }
}
