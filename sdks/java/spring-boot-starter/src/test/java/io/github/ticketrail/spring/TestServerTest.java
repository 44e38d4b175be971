package io.github.ticketrail.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.client.OutboxException;
import io.github.ticketrail.client.testing.TestServer;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.SpringProperties;
import org.springframework.core.env.Environment;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.context.DynamicPropertyRegistrar;
import org.springframework.test.context.TestContextManager;
import org.springframework.test.context.TestPropertySource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Drives Spring's test framework as JUnit does, through tests that have different contexts. */
class TestServerTest {
    private static String url;

    static class Mailer {
        final List<String> seen = new CopyOnWriteArrayList<>();

        @TicketrailListener("mail")
        void on(String text) {
            seen.add(text);
        }
    }

    @Import(Mailer.class)
    @ImportAutoConfiguration(TicketrailAutoConfiguration.class)
    static class Application {
        @Bean
        DataSource database() {
            return new DriverManagerDataSource(url.replace("?user=shop", ""), "shop", "unchecked");
        }

        @Bean
        PlatformTransactionManager manager(DataSource database) {
            return new JdbcTransactionManager(database);
        }
    }

    @AutoConfigureTestServer("classpath:mail.yaml")
    @ContextConfiguration(classes = Application.class)
    @TestPropertySource(properties = "ticketrail.create-tables=true")
    static class First {}

    @TestPropertySource(properties = "ticketrail.namespace=production")
    static class Second extends First {}

    @AutoConfigureTestServer
    @ContextConfiguration(classes = TicketrailAutoConfiguration.class)
    static class WithoutDatabase {}

    @TestPropertySource(properties = "other=context")
    static class AlsoWithoutDatabase extends WithoutDatabase {}

    /** As an auto-configuration, its registrar comes after the starter's, as each one does in a {@code @SpringBootTest}. */
    static class Container {
        @Bean
        static DynamicPropertyRegistrar container() {
            return properties -> properties.add("url", () -> url);
        }
    }

    @ImportAutoConfiguration({TicketrailAutoConfiguration.class, Container.class})
    static class Pooled {
        @Bean
        HikariDataSource database(Environment environment) {
            HikariDataSource pool = new HikariDataSource();
            pool.setJdbcUrl(environment.getRequiredProperty("url"));
            pool.setSchema(environment.getProperty("schema"));
            pool.setMaximumPoolSize(2);
            return pool;
        }

        @Bean
        PlatformTransactionManager manager(DataSource database) {
            return new JdbcTransactionManager(database);
        }
    }

    @AutoConfigureTestServer
    @ContextConfiguration(classes = {Pooled.class, Mailer.class})
    static class Registered {}

    @TestPropertySource(properties = "schema=sales")
    static class InSchema extends Registered {}

    private final List<TestContextManager> managers = new ArrayList<>();

    private ApplicationContext begin(Object test) throws Exception {
        // As in Spring 6, whose cached contexts keep running.
        SpringProperties.setProperty("spring.test.context.cache.pause", "never");
        TestContextManager manager = new TestContextManager(test.getClass());
        managers.add(manager);
        Method any = Object.class.getMethod("toString");
        manager.beforeTestClass();
        manager.prepareTestInstance(test);
        manager.beforeTestMethod(test, any);
        return manager.getTestContext().getApplicationContext();
    }

    @AfterEach
    void closeContexts() {
        managers.forEach(manager -> manager.getTestContext().markApplicationContextDirty(null));
    }

    @Test
    void eachTestsRowsReachTheListenersOfItsOwnContext() throws Exception {
        url = Servers.database("contexts");
        List<String> mails = List.of("a", "b", "c", "d");
        for (Object test : List.of(new First(), new Second(), new First(), new Second())) {
            ApplicationContext context = begin(test);
            List<String> seen = context.getBean(Mailer.class).seen;
            seen.clear();
            new TransactionTemplate(context.getBean(PlatformTransactionManager.class))
                    .executeWithoutResult(transaction -> mails.forEach(context.getBean(Outbox.class).queue("mail")::send));
            TestServer server = context.getBean(TestServer.class);
            server.advance(Duration.ZERO, Servers.PATIENCE);
            assertThat(seen).containsExactlyInAnyOrderElementsOf(mails);
            assertThat(server.rail("queue", "list")).contains("receipts");
        }
    }

    private static void send(ApplicationContext context) {
        new TransactionTemplate(context.getBean(PlatformTransactionManager.class))
                .executeWithoutResult(transaction -> context.getBean(Outbox.class).queue("mail").send("a"));
    }

    @Test
    void theDatabaseMayComeFromARegistrar() throws Exception {
        url = Servers.database("registered");
        ApplicationContext context = begin(new Registered());
        assertThat(context.getBean(HikariDataSource.class).getJdbcUrl()).isEqualTo(url);
        assertThat(context.getBean(TicketrailProperties.class).addr()).containsExactly(context.getBean(TestServer.class).address());
    }

    @Test
    void theRelayWatchesTheSchemaOfThePool() throws Exception {
        url = Servers.database("schemas");
        Servers.sql(url).execute("CREATE SCHEMA sales");
        Outbox.install(new DriverManagerDataSource(url + "&currentSchema=sales"));
        ApplicationContext context = begin(new InSchema());
        send(context);
        context.getBean(TestServer.class).advance(Duration.ZERO, Servers.PATIENCE);
        assertThat(context.getBean(Mailer.class).seen).containsExactly("a");
    }

    @Test
    void aMissingMigrationIsNotHidden() throws Exception {
        url = Servers.database("unmigrated");
        ApplicationContext context = begin(new Registered());
        assertThatThrownBy(() -> send(context)).isInstanceOf(OutboxException.class).hasMessageContaining("ticketrail_outbox");
    }

    @Test
    void anAdvanceFailsIfALateOutboxHasRows() throws Exception {
        url = Servers.database("late");
        ApplicationContext context = begin(new Registered());
        TestServer server = context.getBean(TestServer.class);
        server.advance(Duration.ZERO);
        Outbox.install(context.getBean(DataSource.class));
        server.advance(Duration.ZERO);
        send(context);
        assertThatThrownBy(() -> server.advance(Duration.ZERO)).hasMessageContainingAll("expected a relay", "ticketrail.create-tables");
    }

    @Test
    void contextsWithoutADatabaseShareANodeToo() throws Exception {
        String address = begin(new WithoutDatabase()).getBean(TestServer.class).address();
        assertThat(begin(new AlsoWithoutDatabase()).getBean(TicketrailProperties.class).addr()).containsExactly(address);
    }
}
