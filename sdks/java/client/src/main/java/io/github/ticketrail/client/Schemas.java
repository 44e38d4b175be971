package io.github.ticketrail.client;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLWarning;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.Set;
import java.util.regex.Pattern;

/** The SDK's tables, in the order in which all SDKs install them. */
enum Schemas {
    INBOX("ticketrail_inbox", "install-inbox.sql"),
    OUTBOX("ticketrail_outbox", "install-outbox.sql");

    /** The SQLSTATEs of a missing privilege, and of a read-only transaction. */
    private static final Set<String> NOT_ALLOWED = Set.of("42501", "25006");
    /** That of {@code RAISE WARNING}. The driver also reports notices as warnings. */
    private static final String WARNING = "01000";

    final String table;
    private final String resource;

    Schemas(String table, String resource) {
        this.table = table;
        this.resource = resource;
    }

    /** The statement with its body in single quotes: Spring's scripts know no dollar quotes, and would split it at each semicolon. */
    String sql() {
        String[] parts = read(resource).split(Pattern.quote("$install$"), -1);
        return parts[0] + "'" + parts[1].replace("'", "''") + "'" + parts[2];
    }

    static String read(String resource) {
        try (InputStream sql = Schemas.class.getResourceAsStream(resource)) {
            return new String(sql.readAllBytes(), StandardCharsets.UTF_8);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Creates, upgrades or repairs the table in the open transaction. It sets no timeout: the index of a large table takes its time. */
    Connection install(Connection db) throws SQLException {
        Savepoint before = db.setSavepoint();
        try (Statement statement = db.createStatement()) {
            statement.execute(read(resource));
            for (SQLWarning warning = statement.getWarnings(); warning != null; warning = warning.getNextWarning()) {
                Log.LOG.log(WARNING.equals(warning.getSQLState()) ? Level.WARNING : Level.DEBUG, warning.getMessage());
            }
        } catch (SQLException error) {
            // PostgreSQL refuses even CREATE TABLE IF NOT EXISTS to a user who may not create tables.
            if (!NOT_ALLOWED.contains(Causes.sqlState(error))) {
                throw error;
            }
            db.rollback(before);
            if (!exists(db)) {
                throw error;
            }
            Log.LOG.log(Level.WARNING, table + " is not upgraded: " + error.getMessage());
        }
        db.releaseSavepoint(before);
        return db;
    }

    private boolean exists(Connection db) throws SQLException {
        try (Statement statement = db.createStatement();
                ResultSet found = statement.executeQuery("SELECT to_regclass('" + table + "') IS NOT NULL")) {
            return found.next() && found.getBoolean(1);
        }
    }
}
