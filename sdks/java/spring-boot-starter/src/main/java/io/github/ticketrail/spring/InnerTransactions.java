package io.github.ticketrail.spring;

import java.sql.SQLException;
import org.jspecify.annotations.Nullable;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;

/**
 * Judges a call of the outbox while a transaction of another manager is open inside the outbox's. The row commits with the outer one,
 * so it could announce writes that the inner one rolls back.
 */
final class InnerTransactions {
    private InnerTransactions() {}

    /**
     * Refuses the call in a writing transaction of another database. Where it cannot tell that from a correct call, the outbox's
     * transaction commits only if the inner one has. {@code holder} is what {@code manager} has bound to the thread.
     */
    static void check(@Nullable Object holder, PlatformTransactionManager manager) throws SQLException {
        boolean isInDatabase = false;
        boolean isInOtherStore = false;
        TransactionWatch.Inside inside = TransactionWatch.inside(holder);
        for (Object resource : inside.writing()) {
            if (resource instanceof ConnectionHolder other) {
                // A JdbcTemplate also binds a connection that is in no transaction.
                isInDatabase |= other.getConnectionHandle() != null && !other.getConnection().getAutoCommit();
            } else {
                isInOtherStore = true;
            }
        }
        boolean canFollow = TransactionSynchronizationManager.isSynchronizationActive()
                && !TransactionSynchronizationManager.isCurrentTransactionReadOnly();
        if (isInDatabase && !(canFollow && (inside.isInUnseenJoin() || mayHaveCommitted()))) {
            throw new IllegalTransactionStateException("expected a transaction of the outbox's database, but the innermost one is of "
                    + "another; call the outbox after the inner transaction has ended, or in a @Transactional method that joins the "
                    + "outer one");
        }
        if (canFollow && (isInDatabase || (isInOtherStore && !inside.isJoinedAgain()))) {
            TransactionSynchronizationManager.registerSynchronization(new RollbackUnlessCommitted(manager));
        }
    }

    /** Only the stack shows that a transaction which is not watched is in its callbacks after the commit. */
    private static boolean mayHaveCommitted() {
        return TransactionWatch.isInUnwatched() && StackWalker.getInstance().walk(frames -> frames.anyMatch(frame ->
                frame.getClassName().equals(TransactionSynchronizationUtils.class.getName())
                        && frame.getMethodName().equals("invokeAfterCommit")));
    }

    /** Marks the transaction of a manager for rollback, unless the one with which it is registered commits. */
    private static final class RollbackUnlessCommitted implements TransactionSynchronization {
        private final PlatformTransactionManager manager;
        private boolean hasCommitted;

        RollbackUnlessCommitted(PlatformTransactionManager manager) {
            this.manager = manager;
        }

        /** A join that has synchronizations of its own gets this call, and then an unknown status. */
        @Override
        public void afterCommit() {
            hasCommitted = true;
        }

        @Override
        public void afterCompletion(int status) {
            if (!hasCommitted && status != STATUS_COMMITTED) {
                TransactionStatus outer = manager.getTransaction(SpringTransactions.CURRENT);
                outer.setRollbackOnly();
                manager.rollback(outer);
            }
        }
    }
}
