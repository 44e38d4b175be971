package io.github.ticketrail.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.ticketrail.client.Outbox;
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
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.test.context.ContextConfiguration;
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
    static class First {}

    @TestPropertySource(properties = "ticketrail.namespace=production")
    static class Second extends First {}

    @AutoConfigureTestServer
    @ContextConfiguration(classes = TicketrailAutoConfiguration.class)
    static class WithoutDatabase {}

    @TestPropertySource(properties = "other=context")
    static class AlsoWithoutDatabase extends WithoutDatabase {}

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

    @Test
    void contextsWithoutADatabaseShareANodeToo() throws Exception {
        String address = begin(new WithoutDatabase()).getBean(TestServer.class).address();
        assertThat(begin(new AlsoWithoutDatabase()).getBean(TicketrailProperties.class).addr()).containsExactly(address);
    }
}
