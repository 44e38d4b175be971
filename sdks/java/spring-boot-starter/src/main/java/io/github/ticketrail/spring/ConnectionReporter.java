package io.github.ticketrail.spring;

import io.github.ticketrail.client.internal.Hosting;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Tells a worker which connection its {@code @Transactional} method holds, so that it can free a pool whose handlers all hang. */
record ConnectionReporter(DataSource pool) implements TransactionExecutionListener {
    static void attach(TransactionManager manager, DataSource pool) {
        if (manager instanceof ConfigurableTransactionManager configurable) {
            // The manager's own list may be immutable, or in use.
            List<TransactionExecutionListener> listeners = new ArrayList<>(configurable.getTransactionExecutionListeners());
            listeners.add(new ConnectionReporter(pool));
            configurable.setTransactionExecutionListeners(listeners);
        }
    }

    @Override
    public void afterBegin(TransactionExecution transaction, @Nullable Throwable failure) {
        if (failure != null || !TransactionSynchronizationManager.isSynchronizationActive()
                || !(TransactionSynchronizationManager.getResource(pool) instanceof ConnectionHolder holder)) {
            return;
        }
        Runnable ending = Hosting.get().transactionBegan(holder::getConnection);
        if (ending != null) {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCompletion() {
                    ending.run();
                }
            });
        }
    }
}
