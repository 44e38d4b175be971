package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.application;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatNullPointerException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.client.OutboxException;
import io.github.ticketrail.client.PostgresInbox;
import io.github.ticketrail.client.RefusedException;
import io.github.ticketrail.client.Saga;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.core.io.ByteArrayResource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.init.ResourceDatabasePopulator;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The Outbox bean in JDBC transactions. TransactionTest has JPA. */
class OutboxTest {
    private static String url;
    private static DataSource database;

    private final PlatformTransactionManager manager = new JdbcTransactionManager(database);
    private final TransactionTemplate required = new TransactionTemplate(manager);

    @BeforeAll
    static void create() throws Exception {
        url = Servers.database("outbox");
        database = new DriverManagerDataSource(url);
    }

    @BeforeEach
    void dropTables() {
        Servers.sql(url).execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public");
    }

    private ApplicationContextRunner shop() {
        return application().withBean(DataSource.class, () -> database).withBean(PlatformTransactionManager.class, () -> manager);
    }

    private void withOutbox(Consumer<Outbox> test) {
        shop().withPropertyValues("ticketrail.create-tables=true", "ticketrail.outbox.max-body-size=1KB")
                .run(context -> test.accept(context.getBean(Outbox.class)));
    }

    private void in(int propagation, Consumer<TransactionStatus> work) {
        TransactionTemplate transaction = new TransactionTemplate(manager);
        transaction.setPropagationBehavior(propagation);
        transaction.executeWithoutResult(work);
    }

    private static List<String> rows() {
        return Servers.sql(url).queryForList("SELECT queue FROM ticketrail_outbox ORDER BY id", String.class);
    }

    @Test
    void aRowCommitsWithTheCurrentTransaction() {
        withOutbox(outbox -> {
            required.executeWithoutResult(outer -> {
                outbox.queue("rolled-back").send("a");
                in(TransactionDefinition.PROPAGATION_REQUIRES_NEW, inner -> outbox.queue("own").send("a"));
                outbox.queue("rolled-back").send("b");
                outer.setRollbackOnly();
            });
            required.executeWithoutResult(outer -> {
                in(TransactionDefinition.PROPAGATION_NESTED, savepoint -> {
                    outbox.queue("rolled-back").send("c");
                    savepoint.setRollbackOnly();
                });
                outbox.saga("order").start("o-1", "a");
            });
            assertThat(rows()).containsExactly("@queue own", "@saga order");
        });
    }

    @Test
    void withoutATransactionOfItsDatabaseACallFails() {
        withOutbox(outbox -> {
            Consumer<TransactionStatus> refused = any -> assertThatThrownBy(() -> outbox.queue("mail").send("a"))
                    .isInstanceOf(IllegalTransactionStateException.class).hasMessageContaining("@Transactional");
            refused.accept(null);
            in(TransactionDefinition.PROPAGATION_SUPPORTS, refused);
            required.executeWithoutResult(outer -> in(TransactionDefinition.PROPAGATION_NOT_SUPPORTED, refused));
            new TransactionTemplate(new JdbcTransactionManager(new DriverManagerDataSource(url))).executeWithoutResult(other -> {
                // This binds a connection of the outbox's database to the thread.
                new JdbcTemplate(database).execute("SELECT 1");
                refused.accept(other);
            });
            assertThat(rows()).isEmpty();
        });
    }

    @Test
    void aFailureThatIsSwallowedStillRollsBack() {
        withOutbox(outbox -> {
            assertThatThrownBy(() -> required.executeWithoutResult(transaction -> {
                outbox.queue("mail").send("a");
                assertThatThrownBy(() -> outbox.queue("mail").send(new byte[1_025])).isInstanceOf(RefusedException.class);
            })).isInstanceOf(UnexpectedRollbackException.class);
            assertThat(rows()).isEmpty();
        });
    }

    private static void assertNames(String argument, Runnable call) {
        assertThatNullPointerException().isThrownBy(call::run).withMessage("expected " + argument + ", but it is null");
    }

    private void assertNamesInTransaction(String argument, Runnable call) {
        assertNames(argument, () -> required.executeWithoutResult(transaction -> call.run()));
    }

    @Test
    void aNullArgumentIsNamed() {
        withOutbox(outbox -> {
            assertNamesInTransaction("the id of a saga", () -> outbox.saga("order").start(null, "a"));
            assertNamesInTransaction("the name of a step", () -> outbox.saga("order").signal("o-1", null));
            assertNamesInTransaction("the definition of a saga", () -> outbox.saga(null).start("o-1", "a"));
            assertNamesInTransaction("the code of a failure", () -> outbox.saga("order").fail("o-1", "pay", null, ""));
            assertNamesInTransaction("the text of a failure", () -> outbox.saga("order").fail("o-1", "pay", "LATE", null));
            assertNamesInTransaction("the reason of a cancel", () -> outbox.saga("order").cancel("o-1", null));
            assertThat(rows()).isEmpty();
        });
        Saga direct = Servers.RAIL.client().saga("order");
        assertNames("the id of a saga", () -> direct.start(null, "a"));
        assertNames("the id of a saga", () -> direct.get(null));
        assertNames("the name of a step", () -> direct.signal("o-1", null));
        assertNames("the code of a failure", () -> direct.fail("o-1", "pay", null, ""));
        assertNames("the definition of a saga", () -> Servers.RAIL.client().saga(null).start("o-1", "a"));
    }

    private static String sendDirectly() {
        try {
            Servers.RAIL.client().queue("beside-the-outbox").send("a");
            return " sends";
        } catch (IllegalStateException refusal) {
            assertThat(refusal).hasMessageStartingWith("a direct send inside a transaction");
            return " refuses";
        }
    }

    @Test
    void aDirectCallIsAllowedWhereNothingCanRollBack() {
        withOutbox(outbox -> {
            TransactionTemplate reading = new TransactionTemplate(manager);
            reading.setReadOnly(true);
            reading.executeWithoutResult(transaction -> assertThat(sendDirectly()).isEqualTo(" sends"));
            required.executeWithoutResult(transaction ->
                    in(TransactionDefinition.PROPAGATION_NOT_SUPPORTED, suspended -> assertThat(sendDirectly()).isEqualTo(" sends")));
        });
    }

    @Test
    void afterItsEndATransactionNeitherRefusesDirectCallsNorTakesRows() {
        withOutbox(outbox -> {
            List<String> seen = new ArrayList<>();
            Consumer<String> probe = when -> {
                String open = sendDirectly();
                try {
                    outbox.queue(when).send("a");
                    seen.add(when + open + " and writes");
                } catch (IllegalTransactionStateException ended) {
                    seen.add(when + open);
                }
            };
            required.executeWithoutResult(transaction ->
                    TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                        @Override
                        public void beforeCommit(boolean readOnly) {
                            probe.accept("before");
                        }

                        @Override
                        public void afterCommit() {
                            in(TransactionDefinition.PROPAGATION_REQUIRES_NEW, own -> probe.accept("new"));
                            probe.accept("after");
                        }

                        @Override
                        public void afterCompletion(int status) {
                            required.executeWithoutResult(joined -> probe.accept("joined"));
                        }
                    }));
            probe.accept("outside");
            required.executeWithoutResult(next -> probe.accept("next"));

            assertThat(seen).containsExactly("before refuses and writes", "new refuses and writes", "after sends", "joined sends",
                    "outside sends", "next refuses and writes");
            assertThat(rows()).containsExactly("@queue before", "@queue new", "@queue next");
        });
    }

    @Test
    void springsScriptsRunTheSchemas() {
        byte[] script = (PostgresInbox.schema() + Outbox.schema()).getBytes(StandardCharsets.UTF_8);
        new ResourceDatabasePopulator(new ByteArrayResource(script), new ByteArrayResource(script)).execute(database);
        shop().run(context -> required.executeWithoutResult(transaction -> context.getBean(Outbox.class).saga("order").start("o-1", "a")));
        assertThat(rows()).containsExactly("@saga order");
        assertThat(Servers.sql(url).queryForObject("SELECT to_regclass('ticketrail_inbox_age')", String.class)).isNotNull();
    }

    @Test
    void theTableIsCreatedOnlyByTheProperty() {
        shop().run(context -> assertThatThrownBy(
                () -> required.executeWithoutResult(transaction -> context.getBean(Outbox.class).queue("mail").send("a")))
                .isInstanceOf(OutboxException.class).hasMessageContainingAll("ticketrail_outbox", "ticketrail.create-tables"));
        shop().withPropertyValues("ticketrail.create-tables=true").run(context -> assertThat(rows()).isEmpty());
    }
}
