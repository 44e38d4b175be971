package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.PATIENCE;
import static io.github.ticketrail.spring.Servers.RAIL;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import io.github.ticketrail.client.Call;
import io.github.ticketrail.client.Message;
import io.github.ticketrail.client.MessageResult;
import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.client.OutboxException;
import io.github.ticketrail.client.Saga;
import io.github.ticketrail.client.SagaInfo;
import io.github.ticketrail.client.TaskException;
import jakarta.persistence.EntityManagerFactory;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.concurrent.CountDownLatch;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration;
import org.springframework.boot.jdbc.autoconfigure.DataSourceTransactionManagerAutoConfiguration;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The attributes of Spring's transactions, with the managers of JDBC and JPA. SignatureTest has those that fail the start. */
class AttributesTest {
    @EnableTransactionManagement(proxyTargetClass = true)
    @Import({TicketrailAutoConfiguration.class, Seats.class, Office.class, Lenient.class})
    static class Application {}

    static class Seats {
        private final JdbcTemplate jdbc;
        private final Outbox outbox;

        Seats(DataSource database, Outbox outbox) {
            jdbc = new JdbcTemplate(database);
            this.outbox = outbox;
        }

        String sell() {
            outbox.queue("mail").send("sold");
            return jdbc.queryForObject("INSERT INTO seats VALUES (1) RETURNING current_setting('transaction_isolation')", String.class);
        }

        boolean isFree() {
            return jdbc.queryForObject("SELECT count(*) = 0 FROM seats", Boolean.class);
        }

        @Transactional(isolation = Isolation.SERIALIZABLE)
        String sellSerializably() {
            return sell();
        }

        @Transactional(timeout = 0)
        String sellAtOnce() {
            return sell();
        }

        @Transactional(timeout = 600)
        void dawdle() {
            jdbc.execute("SELECT pg_sleep(30)");
        }

        @Transactional(isolation = Isolation.SERIALIZABLE, propagation = Propagation.REQUIRES_NEW)
        String sellApart() {
            return sell();
        }
    }

    interface Refunds {
        @Transactional(isolation = Isolation.REPEATABLE_READ)
        String refund(Call call);
    }

    static class Office implements Refunds {
        private final Seats seats;
        private final PlatformTransactionManager manager;
        private final CountDownLatch counted = new CountDownLatch(2);

        Office(Seats seats, PlatformTransactionManager manager) {
            this.seats = seats;
            this.manager = manager;
        }

        /** The words are a propagation and an isolation level. */
        @Transactional(isolation = Isolation.REPEATABLE_READ)
        @TicketrailListener(value = "${q}.template", inTransaction = true)
        String byTemplate(String words) {
            TransactionTemplate template = new TransactionTemplate(manager);
            template.setPropagationBehaviorName("PROPAGATION_" + words.split(" ", -1)[0]);
            template.setIsolationLevelName("ISOLATION_" + words.split(" ", -1)[1]);
            return template.execute(status -> seats.sell());
        }

        @Transactional(timeoutString = "${seconds}")
        @TicketrailListener(value = "${q}.bounded", inTransaction = true)
        void bounded() {
            seats.dawdle();
        }

        @Transactional(isolation = Isolation.SERIALIZABLE)
        @SagaStep(value = "${q}.step", inTransaction = true)
        String sellTheLast() throws InterruptedException {
            boolean isFree = seats.isFree();
            counted.countDown();
            counted.await();
            return isFree ? seats.sellSerializably() : "sold out";
        }

        @Override
        @SagaUndo(value = "${q}.step", inTransaction = true)
        public String refund(Call call) {
            return seats.sell();
        }

        @TicketrailListener(value = "${q}.plain", inTransaction = true)
        String plain(String how) {
            return switch (how) {
                case "joining" -> seats.sellSerializably();
                case "apart" -> seats.sellApart();
                case "at once" -> seats.sellAtOnce();
                default -> seats.sell();
            };
        }

        @Transactional(timeoutString = "${seconds}")
        @TicketrailListener(value = "${q}.timed", inTransaction = true)
        void timed(Connection db) throws SQLException {
            seats.sell();
            try (Statement statement = db.createStatement()) {
                statement.execute("SELECT pg_sleep(30)");
            }
        }

        @Transactional(propagation = Propagation.NESTED)
        @TicketrailListener(value = "${q}.nested", inTransaction = true)
        String nested() {
            return seats.sell();
        }

        @jakarta.transaction.Transactional(jakarta.transaction.Transactional.TxType.MANDATORY)
        @TicketrailListener(value = "${q}.checked", inTransaction = true)
        void checked() throws Exception {
            seats.sell();
            throw new Exception("a checked one");
        }
    }

    @Transactional(noRollbackFor = NoSuchElementException.class)
    static class Lenient {
        private final Seats seats;

        Lenient(Seats seats) {
            this.seats = seats;
        }

        @TicketrailListener(value = "${q}.lenient", inTransaction = true)
        void spring(String how) throws Exception {
            seats.sell();
            if (!how.isEmpty()) {
                throw how.equals("matching") ? new NoSuchElementException(how) : new Exception(how);
            }
        }

        @Transactional(noRollbackFor = RuntimeException.class)
        @TicketrailListener(value = "${q}.verdict", inTransaction = true)
        void verdict(String how) {
            seats.sell();
            TaskException soldOut = TaskException.permanent("SOLD_OUT", "no seat");
            throw how.equals("wrapped") ? new IllegalStateException(soldOut) : soldOut;
        }

        @jakarta.transaction.Transactional(dontRollbackOn = NoSuchElementException.class)
        @TicketrailListener(value = "${q}.jakarta", inTransaction = true)
        void jakarta(String how) throws Exception {
            spring(how);
        }
    }

    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    abstract static class Table {
        final String name = "attributes_" + getClass().getSimpleName().toLowerCase(Locale.ROOT);
        final HikariDataSource database = new HikariDataSource();
        final AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        PlatformTransactionManager manager;
        JdbcTemplate sql;
        Seats seats;

        /** Lets Spring Boot declare the manager. */
        abstract void configureManager();

        @BeforeAll
        void start() throws Exception {
            database.setJdbcUrl(Servers.database(name));
            sql = new JdbcTemplate(database);
            sql.execute("CREATE TABLE seats (number int)");
            Outbox.install(database);
            RAIL.apply("""
                    queues: { Q.plain: { outcome_retention: 1h }, Q.timed: { outcome_retention: 1h },
                              Q.nested: { outcome_retention: 1h }, Q.checked: { outcome_retention: 1h },
                              Q.lenient: { outcome_retention: 1h }, Q.jakarta: { outcome_retention: 1h },
                              Q.template: { outcome_retention: 1h }, Q.bounded: { outcome_retention: 1h },
                              Q.verdict: { outcome_retention: 1h } }
                    sagas:
                      Q:
                        deadline: 15m
                        steps: [{ name: sell, queue: Q.step, undo: Q.step, retry: { max_attempts: 1 } }, { name: paid, signal: true }]
                    """.replace("Q", name));
            context.getEnvironment().getPropertySources()
                    .addFirst(new MapPropertySource("test", Map.of("ticketrail.addr", RAIL.address(), "q", name, "seconds", "2")));
            context.registerBean(DataSource.class, () -> database);
            configureManager();
            context.register(Application.class);
            context.refresh();
            manager = context.getBean(PlatformTransactionManager.class);
            seats = context.getBean(Seats.class);
        }

        @AfterAll
        void stop() {
            context.close();
        }

        @BeforeEach
        void empty() {
            sql.execute("DELETE FROM seats; DELETE FROM ticketrail_outbox");
        }

        MessageResult handled(String queue, String body) {
            String id = RAIL.client().queue(name + "." + queue).send(Message.of(body).maxAttempts(1)).id();
            return RAIL.client().message(id).await(PATIENCE).orElseThrow();
        }

        void assertSold(int count) {
            assertThat(sql.queryForList("SELECT count(*) FROM seats UNION ALL SELECT count(*) FROM ticketrail_outbox", Integer.class))
                    .containsExactly(count, count);
        }

        void in(Consumer<TransactionTemplate> attributes, Runnable work) {
            TransactionTemplate transaction = new TransactionTemplate(manager);
            attributes.accept(transaction);
            transaction.executeWithoutResult(status -> work.run());
        }

        @Test
        void theIsolationLevelIsThatOfTheMethod() {
            Saga sagas = RAIL.client().saga(name);
            List<String> ids = List.of("a", "b");
            ids.forEach(id -> sagas.start(id, "show"));
            Servers.eventually().untilAsserted(() -> assertThat(ids).map(id -> sagas.get(id).output("sell", String.class).orElse(""))
                    .containsExactlyInAnyOrder("serializable", "sold out"));
            assertSold(1);

            sagas.cancel("a", "");
            assertThat(sagas.await("a", PATIENCE).orElseThrow().phase()).isEqualTo(SagaInfo.Phase.COMPENSATED);
            assertThat(sql.queryForObject("SELECT result FROM ticketrail_inbox WHERE key LIKE '%|undo|a'", byte[].class))
                    .asString().contains("repeatable read");
            assertThat(handled("plain", "").output(String.class)).contains("read committed");
        }

        @Test
        void aCallThatWouldJoinAtALowerLevelIsRefused() {
            assertThat(handled("plain", "joining").failure().orElseThrow().text()).contains("isolation level SERIALIZABLE");
            assertSold(0);
            assertThat(handled("plain", "apart").output(String.class)).contains("serializable");
            assertThat(seats.sellSerializably()).isEqualTo("serializable");
        }

        @Test
        void aTemplateThatWouldJoinAtALowerLevelIsRefusedOnlyInAHandler() {
            for (String propagation : List.of("REQUIRED", "SUPPORTS", "MANDATORY")) {
                assertThat(handled("template", propagation + " SERIALIZABLE").failure().orElseThrow().text())
                        .contains("isolation level SERIALIZABLE", "at REPEATABLE_READ");
            }
            assertSold(0);
            for (String level : List.of("DEFAULT", "READ_COMMITTED", "REPEATABLE_READ")) {
                assertThat(handled("template", "REQUIRED " + level).output(String.class)).contains("repeatable read");
            }
            assertThat(handled("template", "REQUIRES_NEW SERIALIZABLE").output(String.class)).contains("serializable");
            in(outer -> {}, () -> in(
                    inner -> inner.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE),
                    () -> assertThat(seats.sell()).isEqualTo("read committed")));
        }

        @Test
        void aCallThatJoinsHasTheTimeoutOfTheHandlerAsOfAnyOuterTransaction() {
            assertThatThrownBy(seats::sellAtOnce).hasMessageMatching("(?is).*(timed out|timeout).*");
            in(outer -> {}, seats::sellAtOnce);
            assertThat(handled("plain", "at once").failure()).isEmpty();
            assertSold(2);
            assertThat(handled("bounded", "").failure().orElseThrow().text()).containsAnyOf("canceling statement", "timed out");
        }

        @Test
        void aVerdictThatMatchesNoRollbackForStays() {
            for (String how : List.of("", "wrapped")) {
                assertThat(handled("verdict", how).failure().orElseThrow().code()).isEqualTo("SOLD_OUT");
            }
            assertSold(0);
        }

        @Test
        void theOutboxRefusesAReadOnlyTransaction() {
            assertThatThrownBy(() -> in(transaction -> transaction.setReadOnly(true), seats::sell))
                    .isInstanceOf(OutboxException.class).hasMessageContaining("read-only");
        }

        @Test
        void aTimeoutEndsAHandlerAndACallOfTheOutbox() throws SQLException {
            assertThat(handled("timed", "").failure().orElseThrow().text()).containsAnyOf("canceling statement", "timed out");
            try (Connection other = database.getConnection(); Statement lock = other.createStatement()) {
                other.setAutoCommit(false);
                lock.execute("LOCK ticketrail_outbox");
                assertThatThrownBy(() -> in(transaction -> transaction.setTimeout(1), seats::sell))
                        .hasMessageMatching("(?s).*(canceling statement|timed out).*");
            }
            assertSold(0);
        }

        @Test
        void aRowFollowsItsPropagation() {
            new TransactionTemplate(manager).executeWithoutResult(outer -> {
                seats.sell();
                seats.sellApart();
                outer.setRollbackOnly();
            });
            assertSold(1);
        }

        @Test
        void aCheckedExceptionRollsBackToo() {
            assertThat(handled("checked", "").failure().orElseThrow().text()).isEqualTo("a checked one");
            assertSold(0);
        }

        @Test
        void noRollbackForIsRefusedOnlyWhenItsExceptionLeavesTheHandler() {
            for (String queue : List.of("lenient", "jakarta")) {
                assertThat(handled(queue, "").failure()).isEmpty();
                assertThat(handled(queue, "other").failure().orElseThrow().text()).isEqualTo("other");
                assertThat(handled(queue, "matching").failure().orElseThrow().text()).contains("noRollbackFor", "NoSuchElementException");
            }
            assertSold(2);
        }

        @Test
        void theInnermostTransactionMustBeThatOfTheOutbox() throws Exception {
            DataSource other = new DriverManagerDataSource(Servers.database(name + "_billing"));
            TransactionTemplate billing = new TransactionTemplate(new JdbcTransactionManager(other));
            in(outer -> {}, () -> {
                billing.executeWithoutResult(inner -> {
                    assertThatThrownBy(seats::sell).isInstanceOf(IllegalTransactionStateException.class)
                            .hasMessageContainingAll("innermost", "joins the outer one");
                    seats.sellApart();
                });
                seats.sell();
            });
            billing.executeWithoutResult(outer -> seats.sellSerializably());
            assertSold(3);
        }

        @Test
        void theOutboxRefusesATransactionThatHasEnded() {
            in(transaction -> {}, () -> TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    assertThatThrownBy(seats::sell).isInstanceOf(IllegalTransactionStateException.class).hasMessageContaining("has ended");
                }
            }));
            assertSold(0);
        }
    }

    @Nested
    class Jdbc extends Table {
        @Override
        void configureManager() {
            context.register(DataSourceTransactionManagerAutoConfiguration.class);
        }

        @Test
        void aSavepointTakesItsRowsWithIt() {
            assertThat(handled("nested", "").failure()).isEmpty();
            in(outer -> {}, () -> assertThatThrownBy(() -> in(
                    inner -> inner.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED),
                    () -> {
                        seats.sell();
                        throw new ArithmeticException();
                    })).isInstanceOf(ArithmeticException.class));
            assertSold(1);
        }
    }

    @Nested
    class Jpa extends Table {
        private LocalContainerEntityManagerFactoryBean hibernate(String ddlAuto) {
            LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
            factory.setDataSource(database);
            factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
            factory.setManagedTypes(PersistenceManagedTypes.of(TransactionTest.Booking.class.getName()));
            factory.setJpaPropertyMap(Map.of("hibernate.hbm2ddl.auto", ddlAuto));
            factory.afterPropertiesSet();
            return factory;
        }

        @Override
        void configureManager() {
            context.registerBean(EntityManagerFactory.class, () -> hibernate("create").getObject());
            context.register(HibernateJpaAutoConfiguration.class);
            // As in Spring 6. Otherwise the listener with NESTED fails the start.
            context.addBeanFactoryPostProcessor(beans ->
                    beans.getBeanDefinition("transactionManager").getPropertyValues().add("nestedTransactionAllowed", true));
        }

        @Test
        void aSavepointIsRefused() {
            assertThat(handled("nested", "").failure().orElseThrow().code()).isEqualTo("NestedTransactionNotSupportedException");
            assertSold(0);
        }

        @Test
        void hibernatesDdlAutoLeavesTheTablesAlone() {
            handled("plain", "");
            List.of("update", "validate", "create-drop").forEach(mode -> hibernate(mode).destroy());
            assertSold(1);
            assertThat(sql.queryForList("SELECT key FROM ticketrail_inbox")).isNotEmpty();
        }
    }
}
