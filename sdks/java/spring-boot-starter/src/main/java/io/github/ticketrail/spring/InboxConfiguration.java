package io.github.ticketrail.spring;

import io.github.ticketrail.client.Inbox;
import io.github.ticketrail.client.PostgresInbox;
import io.github.ticketrail.client.Transactions;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import javax.sql.DataSource;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.sql.init.dependency.DependsOnDatabaseInitialization;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.DependsOn;
import org.springframework.context.annotation.Lazy;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.PlatformTransactionManager;

/** The inbox in the application's database. It is lazy, so that an application that does not use it may have any database. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(DataSourceUtils.class)
class InboxConfiguration {
    static final String INBOX = "ticketrailInbox";

    @Bean(INBOX)
    @Lazy
    @ConditionalOnMissingBean(Inbox.class)
    @DependsOn(OutboxConfiguration.TABLES)
    @DependsOnDatabaseInitialization
    PostgresInbox ticketrailInbox(
            ObjectProvider<Transactions> own,
            ObjectProvider<DataSource> databases,
            ObjectProvider<PlatformTransactionManager> managers,
            TicketrailProperties properties)
            throws Exception {
        Transactions transactions =
                own.getIfAvailable(() -> SpringTransactions.ofOnly(databases, managers, "the inbox", WorkerFinder.NO_INBOX));
        PostgresInbox inbox = PostgresInbox.of(transactions).keepMarkers(properties.workers().keepMarkers());
        boolean hasTable = transactions.run(InboxConfiguration::hasTable);
        if (properties.sagas().createTable()) {
            inbox.createTable();
        } else if (!hasTable) {
            throw new IllegalStateException("expected the table ticketrail_inbox, but the database has none; create it with "
                    + "the SQL of PostgresInbox.schema(), or set ticketrail.sagas.create-table to true");
        }
        return inbox;
    }

    private static boolean hasTable(Connection db) throws SQLException {
        String product = db.getMetaData().getDatabaseProductName();
        if (!product.equals("PostgreSQL")) {
            throw new IllegalStateException(
                    "expected PostgreSQL for the inbox, but the database is " + product + "; " + WorkerFinder.NO_INBOX);
        }
        try (Statement statement = db.createStatement();
                ResultSet found = statement.executeQuery("SELECT to_regclass('ticketrail_inbox') IS NOT NULL")) {
            return found.next() && found.getBoolean(1);
        }
    }
}
