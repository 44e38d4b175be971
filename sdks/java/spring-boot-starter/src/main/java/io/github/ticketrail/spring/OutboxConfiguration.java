package io.github.ticketrail.spring;

import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.Transactions;
import javax.sql.DataSource;
import org.springframework.beans.factory.InitializingBean;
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

/** The outbox in the application's database. It is lazy, so that an application that does not use it may have any database. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(DataSourceUtils.class)
class OutboxConfiguration {
    static final String TABLES = "ticketrailTables";

    private final ObjectProvider<Transactions> own;
    private final ObjectProvider<DataSource> databases;
    private final ObjectProvider<PlatformTransactionManager> managers;

    OutboxConfiguration(
            ObjectProvider<Transactions> own,
            ObjectProvider<DataSource> databases,
            ObjectProvider<PlatformTransactionManager> managers) {
        this.own = own;
        this.databases = databases;
        this.managers = managers;
    }

    @Bean
    @Lazy
    @ConditionalOnMissingBean
    @DependsOn(TABLES)
    Outbox ticketrailOutbox(TicketrailClient client, TicketrailProperties properties) {
        return transactions().outbox(client).withMaxBodyBytes(Math.toIntExact(properties.outbox().maxBodySize().toBytes()));
    }

    @Bean(TABLES)
    @Lazy(false)
    @DependsOnDatabaseInitialization
    InitializingBean ticketrailTables(TicketrailProperties properties) {
        return () -> {
            if (properties.createTables()) {
                Outbox.install(transactions().database());
            }
        };
    }

    private SpringTransactions transactions() {
        return own.getIfAvailable() instanceof SpringTransactions chosen
                ? chosen : SpringTransactions.ofOnly(databases, managers, "the outbox", WorkerFinder.NO_DATABASE);
    }
}
