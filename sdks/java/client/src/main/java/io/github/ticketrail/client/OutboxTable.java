package io.github.ticketrail.client;

import io.github.ticketrail.client.Outgoing.Operation;
import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.SagaKey;
import io.github.ticketrail.v1.SagaPart;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;

/** The outbox's row, as all SDKs write it. */
final class OutboxTable {
    private static final String INSERT = """
            INSERT INTO ticketrail_outbox (queue, aggregate, type, body_bytes, created_at)
            VALUES (?, ?, ?, ?, clock_timestamp())""";
    private static final String NO_SUCH_TABLE = "42P01";

    private OutboxTable() {}

    /** Works in the caller's transaction. With auto-commit, a row would stay whatever the caller does next. */
    static void join(Outbox.Transaction transaction, String what, Transactions.Work<?> work) {
        try {
            transaction.join(db -> {
                if (db.isClosed() || db.getAutoCommit()) {
                    throw new IllegalStateException("expected an open transaction to " + what + ", but the connection "
                            + (db.isClosed() ? "is closed" : "is in auto-commit mode; call setAutoCommit(false) first"));
                }
                return work.run(db);
            });
        } catch (RuntimeException error) {
            throw error;
        } catch (Exception error) {
            String hint = Causes.sqlState(error).equals(NO_SUCH_TABLE)
                    ? "; create it with Outbox.install, in Spring Boot with ticketrail.create-tables=true" : "";
            throw new OutboxException("expected to " + what + ", but " + error.getMessage() + hint, error);
        }
    }

    /** The commit has one part. */
    static int insert(Connection db, Operation operation, CommitRequest change) throws SQLException {
        String destination;
        String aggregate;
        if (operation == Operation.SEND) {
            destination = "@queue " + change.getEnqueue(0).getQueue();
            aggregate = change.getEnqueue(0).getMessage().getGroup();
        } else if (operation == Operation.PUBLISH) {
            destination = "@topic " + change.getPublish(0).getTopic();
            aggregate = change.getPublish(0).getEvent().getAggregateId();
        } else {
            SagaKey saga = saga(change.getSaga(0));
            destination = "@saga " + saga.getDefinition();
            aggregate = saga.getId();
        }
        try (PreparedStatement insert = db.prepareStatement(INSERT)) {
            insert.setString(1, destination);
            insert.setString(2, aggregate.isEmpty() ? null : aggregate);
            insert.setString(3, operation.toString());
            insert.setBytes(4, change.toByteArray());
            return insert.executeUpdate();
        }
    }

    static SagaKey saga(SagaPart part) {
        return part.hasStart() ? part.getStart().getSaga()
                : part.hasComplete() ? part.getComplete().getSaga()
                : part.getCancel().getSaga();
    }
}
