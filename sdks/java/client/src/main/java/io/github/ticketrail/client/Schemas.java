package io.github.ticketrail.client;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/** The SDK's tables. All SDKs take their locks in this order. */
enum Schemas {
    OUTBOX("ticketrail_outbox", "outbox.sql"),
    INBOX("ticketrail_inbox", "postgres.sql");

    private final String table;
    private final String resource;

    Schemas(String table, String resource) {
        this.table = table;
        this.resource = resource;
    }

    String sql() {
        try (InputStream sql = Schemas.class.getResourceAsStream(resource)) {
            return new String(sql.readAllBytes(), StandardCharsets.UTF_8);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    static void install(Outbox.Transaction transaction) {
        OutboxTable.join(transaction, "create the tables ticketrail_outbox and ticketrail_inbox", db -> {
            for (Schemas schema : values()) {
                schema.createIfMissing(db);
            }
            return db;
        });
    }

    /** PostgreSQL refuses even CREATE TABLE IF NOT EXISTS to a user who may not create tables. */
    private void createIfMissing(Connection db) throws SQLException {
        try (Statement statement = db.createStatement()) {
            statement.execute("SELECT pg_advisory_xact_lock(hashtext('" + table + "'))");
            boolean isMissing;
            try (ResultSet found = statement.executeQuery("SELECT to_regclass('" + table + "') IS NULL")) {
                isMissing = found.next() && found.getBoolean(1);
            }
            if (isMissing) {
                statement.execute(sql());
            }
        }
    }
}
