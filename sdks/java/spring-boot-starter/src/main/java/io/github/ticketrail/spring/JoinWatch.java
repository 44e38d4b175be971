package io.github.ticketrail.spring;

import java.util.ArrayList;
import java.util.Objects;
import org.jspecify.annotations.Nullable;
import org.springframework.core.NativeDetector;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.JdbcTransactionObjectSupport;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.util.ReflectionUtils;

/**
 * Sees the calls that join a transaction, such as those of a {@code TransactionTemplate}. Spring shows them only to a subclass of the
 * manager: listeners hear nothing, {@code getTransaction} is final, and {@code validateExistingTransaction} holds for all threads. A
 * proxy of the interfaces could not be injected by the manager's class.
 */
final class JoinWatch {
    private JoinWatch() {}

    /**
     * Returns a manager of such a subclass with the same settings, if this is one of Spring's own for JDBC or JPA. It initializes the
     * original, which the application may have kept: the container goes on with the copy.
     */
    static PlatformTransactionManager watching(PlatformTransactionManager manager) {
        // Those modules are optional, and a native image may hide the fields.
        return NativeDetector.inNativeImage() ? manager : switch (manager.getClass().getName()) {
            case "org.springframework.jdbc.datasource.DataSourceTransactionManager" -> OfDataSource.like(manager);
            case "org.springframework.jdbc.support.JdbcTransactionManager" -> OfJdbc.like(manager);
            case "org.springframework.orm.jpa.JpaTransactionManager" -> OfJpa.like(manager);
            default -> manager;
        };
    }

    static boolean watches(PlatformTransactionManager manager) {
        return manager.getClass().getEnclosingClass() == JoinWatch.class;
    }

    private static PlatformTransactionManager copy(PlatformTransactionManager original, AbstractPlatformTransactionManager copy) {
        TransactionWatch.watch(original);
        ReflectionUtils.shallowCopyFieldState(original, copy);
        copy.setTransactionExecutionListeners(new ArrayList<>(copy.getTransactionExecutionListeners()));
        copy.addListener(new Savepoints());
        return copy;
    }

    private static void check(PlatformTransactionManager manager, DefaultTransactionStatus call, TransactionDefinition definition) {
        if (call.hasTransaction() && !call.isNewTransaction()) {
            SpringTransactions.checkJoin(definition, Objects.requireNonNullElse(definition.getName(), "a transaction"), () -> manager);
            note(call);
        }
    }

    private static void note(DefaultTransactionStatus call) {
        if (call.getTransaction() instanceof JdbcTransactionObjectSupport transaction && transaction.hasConnectionHolder()) {
            TransactionWatch.joined(transaction.getConnectionHolder(), call);
        }
    }

    /** A call with {@code NESTED} is shown only to listeners, and without its attributes. */
    private static final class Savepoints implements TransactionExecutionListener {
        @Override
        public void afterBegin(TransactionExecution execution, @Nullable Throwable failure) {
            if (failure == null && execution instanceof DefaultTransactionStatus call && call.hasSavepoint()) {
                note(call);
            }
        }
    }

    static class OfDataSource extends DataSourceTransactionManager {
        private static final long serialVersionUID = 1L;

        static PlatformTransactionManager like(PlatformTransactionManager original) {
            ((DataSourceTransactionManager) original).afterPropertiesSet();
            return copy(original, new OfDataSource());
        }

        @Override
        protected void prepareSynchronization(DefaultTransactionStatus status, TransactionDefinition definition) {
            check(this, status, definition);
            super.prepareSynchronization(status, definition);
        }
    }

    static class OfJdbc extends JdbcTransactionManager {
        private static final long serialVersionUID = 1L;

        static PlatformTransactionManager like(PlatformTransactionManager original) {
            ((JdbcTransactionManager) original).afterPropertiesSet();
            return copy(original, new OfJdbc());
        }

        @Override
        protected void prepareSynchronization(DefaultTransactionStatus status, TransactionDefinition definition) {
            check(this, status, definition);
            super.prepareSynchronization(status, definition);
        }
    }

    static class OfJpa extends JpaTransactionManager {
        private static final long serialVersionUID = 1L;

        static PlatformTransactionManager like(PlatformTransactionManager original) {
            ((JpaTransactionManager) original).afterPropertiesSet();
            OfJpa jpa = new OfJpa();
            // Its field is final, so it is not copied.
            jpa.setJpaPropertyMap(((JpaTransactionManager) original).getJpaPropertyMap());
            return copy(original, jpa);
        }

        @Override
        protected void prepareSynchronization(DefaultTransactionStatus status, TransactionDefinition definition) {
            check(this, status, definition);
            super.prepareSynchronization(status, definition);
        }
    }
}
