package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.RAIL;
import static io.github.ticketrail.spring.Servers.application;
import static io.github.ticketrail.spring.Servers.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import io.github.ticketrail.client.Call;
import io.github.ticketrail.client.Inbox;
import io.github.ticketrail.client.PostgresInbox;
import io.github.ticketrail.client.Transactions;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.function.Function;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.support.PropertySourcesPlaceholderConfigurer;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** Which database the inbox is in. It is never in memory unless the application says so. */
class InboxTest {
    static class Step {
        @SagaStep("inbox.step")
        void step() {}
    }

    private static ApplicationContextRunner with(DataSource database, DataSource managed) {
        return application().withBean("shop", DataSource.class, () -> database)
                .withBean(PlatformTransactionManager.class, () -> new JdbcTransactionManager(managed));
    }

    private static DataSource database(String name) throws Exception {
        return new DriverManagerDataSource(Servers.database(name));
    }

    private static boolean hasTable(DataSource database) {
        return new JdbcTemplate(database).queryForObject("SELECT to_regclass('ticketrail_inbox') IS NOT NULL", Boolean.class);
    }

    @Test
    void aStepWithoutADatabaseFailsTheStart() {
        application().withBean(Step.class).run(context ->
                assertThat(context).getFailure().hasMessageContainingAll("expected one DataSource", "spring.datasource.url"));
        application().withClassLoader(new FilteredClassLoader("org.springframework.jdbc")).withBean(Step.class).run(context ->
                assertThat(context).getFailure().hasMessageContainingAll("expected an inbox", "spring-boot-starter-jdbc"));
    }

    static class Marked {
        @TicketrailListener(value = "inbox.marked", inTransaction = true)
        void mark() {}
    }

    @Test
    void aListenerInATransactionNeedsTheStartersInbox() {
        application().withBean(Inbox.class, Inbox::memory).withBean(Marked.class)
                .run(context -> assertThat(context).getFailure().hasMessageContaining("expected a PostgresInbox"));
        application().withBean(Inbox.class, () -> PostgresInbox.of(new DriverManagerDataSource())).withBean(Marked.class)
                .run(context -> assertThat(context).getFailure().hasMessageContaining("has its own Inbox bean"));
    }

    @Transactional(readOnly = true, propagation = Propagation.REQUIRES_NEW)
    static class Overriding {
        @Transactional
        @TicketrailListener(value = "inbox.joining", inTransaction = true)
        void joining() {}

        @TicketrailListener("inbox.plain")
        void plain() {}
    }

    @Test
    void onlyTheEffectiveAttributeOfAMethodInATransactionCounts() throws Exception {
        DataSource database = database("overriding");
        with(database, database).withBean(Overriding.class).run(context -> assertThat(context).hasNotFailed());
    }

    static class NamedManager {
        @Transactional("billing")
        @SagaStep(value = "inbox.named", inTransaction = true)
        void on() {}
    }

    @Qualifier("billing")
    @jakarta.transaction.Transactional
    static class QualifiedClass {
        @TicketrailListener(value = "inbox.qualified", inTransaction = true)
        void on() {}
    }

    @Test
    void aMethodOfAnotherDatabasesManagerFailsTheStart() throws Exception {
        DataSource shop = database("managers");
        Function<DataSource, ApplicationContextRunner> billingOn = billing -> application()
                .withBean(Transactions.class, () -> SpringTransactions.of(shop, new JdbcTransactionManager(shop)))
                .withBean("shop", PlatformTransactionManager.class, () -> new JdbcTransactionManager(shop), bean -> bean.setPrimary(true))
                .withBean("billing", PlatformTransactionManager.class, () -> new JdbcTransactionManager(billing));
        for (Class<?> bean : List.of(NamedManager.class, QualifiedClass.class)) {
            billingOn.apply(new DriverManagerDataSource()).withBean(bean)
                    .run(context -> assertThat(context).getFailure().hasMessageContaining("another transaction manager"));
            billingOn.apply(shop).withBean(bean).run(context -> assertThat(context).hasNotFailed());
        }
    }

    static class Nested {
        @Transactional(propagation = Propagation.NESTED)
        @SagaStep(value = "inbox.nested", inTransaction = true)
        void on() {}
    }

    /** That of JPA allows none by default. */
    @Test
    void aSavepointThatTheManagerDoesNotAllowFailsTheStart() throws Exception {
        DataSource database = database("nested");
        JdbcTransactionManager manager = new JdbcTransactionManager(database);
        manager.setNestedTransactionAllowed(false);
        application().withBean(DataSource.class, () -> database).withBean(PlatformTransactionManager.class, () -> manager)
                .withBean(Nested.class).run(context -> assertThat(context).getFailure().hasMessageContaining("with NESTED"));
    }

    static class OnConnection {
        volatile int level;

        @Transactional(isolation = Isolation.SERIALIZABLE, timeoutString = "${limit:-1}")
        @TicketrailListener(value = "inbox.own", inTransaction = true)
        void on(Connection db) throws SQLException {
            level = db.getTransactionIsolation();
        }
    }

    @Test
    void anInboxOfTheApplicationGetsTheLevelAndRefusesATimeout() throws Exception {
        PostgresInbox inbox = PostgresInbox.of(database("own"));
        inbox.createTable();
        ApplicationContextRunner own = application().withBean(Inbox.class, () -> inbox).withBean(OnConnection.class)
                .withBean(PropertySourcesPlaceholderConfigurer.class);
        own.withPropertyValues("limit=5").run(context -> assertThat(context).getFailure().hasMessageContaining("a timeout"));
        own.run(context -> {
            RAIL.client().queue("inbox.own").send("a");
            eventually().until(() -> context.getBean(OnConnection.class).level == Connection.TRANSACTION_SERIALIZABLE);
        });
    }

    /** Spring Boot falls back to such a database if it has no URL. */
    @Test
    void anEmbeddedDatabaseFailsTheStart() {
        DataSource embedded = new DriverManagerDataSource("jdbc:h2:mem:");
        with(embedded, embedded).withBean(Step.class).run(context ->
                assertThat(context).getFailure().hasMessageContainingAll("expected PostgreSQL", "the database is H2"));
    }

    @Test
    void theTableIsCreatedOnlyIfItIsNeededAndAllowed() throws Exception {
        String url = Servers.database("created");
        DataSource database = new DriverManagerDataSource(url);
        with(database, database).run(context -> assertThat(context).hasNotFailed());
        with(database, database).withBean(Step.class).withPropertyValues("ticketrail.sagas.create-table=false")
                .run(context -> assertThat(context).getFailure().hasMessageContaining("expected the table ticketrail_inbox"));
        assertThat(hasTable(database)).isFalse();

        with(database, database).withBean(Step.class).run(context -> assertThat(context).hasSingleBean(PostgresInbox.class));
        assertThat(hasTable(database)).isTrue();

        Servers.sql(url).execute("CREATE ROLE clerk LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC");
        DataSource clerk = new DriverManagerDataSource(url.replace("user=shop", "user=clerk"));
        with(clerk, clerk).withBean(Step.class).run(context -> assertThat(context).hasNotFailed());
    }

    @Test
    void ofTwoDatabasesOneMustBeChosen() throws Exception {
        DataSource shop = database("shop");
        DataSource archive = database("archive");
        with(shop, archive).withBean(Step.class).run(context ->
                assertThat(context).getFailure().hasMessageContaining("JdbcTransactionManager has no connection to it"));

        ApplicationContextRunner both =
                with(shop, shop).withBean("archive", DataSource.class, () -> archive).withBean(Step.class);
        both.run(context -> assertThat(context).getFailure().hasMessageContainingAll("there are 2", "SpringTransactions.of"));
        both.withBean(Transactions.class, () -> SpringTransactions.of(archive, new JdbcTransactionManager(archive)))
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(hasTable(archive)).isTrue();
        assertThat(hasTable(shop)).isFalse();
    }

    static class Gateway {
        final CountDownLatch undone = new CountDownLatch(1);
        volatile String asked;
        volatile boolean inDoubt = true;

        @SagaStep("doubt")
        void hold() {
            throw new IllegalStateException("no answer");
        }

        @SagaAsk("doubt")
        boolean wasHeld(Call call) {
            asked = call.sagaId();
            return true;
        }

        @SagaUndo("doubt")
        void release(Call call) {
            inDoubt = call.isInDoubt();
            undone.countDown();
        }
    }

    @Test
    void anUndoInDoubtAsks() throws Exception {
        RAIL.apply("""
                sagas:
                  doubt:
                    deadline: 15m
                    steps:
                      - { name: hold, queue: doubt, undo: doubt, retry: { max_attempts: 1 } }
                      - { name: confirm, pivot: true }
                """);
        DataSource database = database("doubt");
        with(database, database).withPropertyValues("ticketrail.sagas.timeout=10m").withBean(Gateway.class).run(context -> {
            RAIL.client().saga("doubt").start("d-1", "card");
            Gateway gateway = context.getBean(Gateway.class);
            eventually().until(() -> gateway.undone.getCount() == 0);
            assertThat(gateway.asked).isEqualTo("d-1");
            assertThat(gateway.inDoubt).isFalse();
        });
    }
}
