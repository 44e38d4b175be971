package io.github.ticketrail.client;

import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;

/** Transactions on connections of a data source, one for each. */
record JdbcTransactions(DataSource database) implements Transactions {
    @Override
    public <T> T run(Work<T> work) throws Exception {
        try (Connection db = database.getConnection()) {
            boolean autoCommit = db.getAutoCommit();
            db.setAutoCommit(false);
            T result;
            try {
                result = work.run(db);
                InboxTable.within(db, InboxTable.SILENCE, () -> {
                    db.commit();
                    return null;
                });
            } catch (Throwable error) {
                try {
                    InboxTable.within(db, InboxTable.SILENCE, () -> {
                        db.rollback();
                        return null;
                    });
                    db.setAutoCommit(autoCommit);
                } catch (SQLException broken) {
                    error.addSuppressed(broken);
                }
                throw error;
            }
            // Not every pool resets it.
            db.setAutoCommit(autoCommit);
            return result;
        }
    }
}
