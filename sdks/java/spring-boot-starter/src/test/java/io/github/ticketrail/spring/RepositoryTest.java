package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.PATIENCE;
import static io.github.ticketrail.spring.Servers.RAIL;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.ticketrail.client.Message;
import io.github.ticketrail.client.MessageResult;
import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.spring.TransactionTest.Booking;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.PersistenceContext;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Primary;
import org.springframework.core.env.MapPropertySource;
import org.springframework.data.jpa.repository.config.EnableJpaRepositories;
import org.springframework.data.jpa.repository.support.JpaRepositoryFactoryBean;
import org.springframework.data.repository.NoRepositoryBean;
import org.springframework.data.repository.Repository;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** An application with Spring Data JPA and a second database. */
class RepositoryTest {
    private static AnnotationConfigApplicationContext context;
    private static JdbcTemplate sql;

    @NoRepositoryBean
    interface Counting extends Repository<Booking, String> {
        @Transactional(isolation = Isolation.SERIALIZABLE)
        long count();
    }

    interface Bookings extends Counting {}

    @EnableTransactionManagement(proxyTargetClass = true)
    @EnableJpaRepositories(considerNestedRepositories = true)
    @Import({TicketrailAutoConfiguration.class, Desk.class})
    static class Application {
        @Bean
        LocalContainerEntityManagerFactoryBean entityManagerFactory(DataSource database) {
            LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
            factory.setDataSource(database);
            factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
            factory.setManagedTypes(PersistenceManagedTypes.of(Booking.class.getName()));
            return factory;
        }

        @Bean
        @Primary
        PlatformTransactionManager transactionManager(EntityManagerFactory factory) {
            return new JpaTransactionManager(factory);
        }

        @Bean
        PlatformTransactionManager billing() throws Exception {
            return new JdbcTransactionManager(new DriverManagerDataSource(Servers.database("repositories_billing")));
        }

        @Bean
        JpaRepositoryFactoryBean<Counting, Booking, String> ofBilling() {
            JpaRepositoryFactoryBean<Counting, Booking, String> factory = new JpaRepositoryFactoryBean<>(Counting.class);
            factory.setTransactionManager("billing");
            return factory;
        }

        @Bean
        @Lazy
        JpaRepositoryFactoryBean<Counting, Booking, String> lazy() {
            return new JpaRepositoryFactoryBean<>(Counting.class);
        }
    }

    static class Desk {
        private final BeanFactory beans;

        @PersistenceContext
        private EntityManager entities;

        Desk(BeanFactory beans) {
            this.beans = beans;
        }

        @TicketrailListener(value = "repositories.plain", inTransaction = true)
        long plain(String repository) {
            return beans.getBean(repository, Counting.class).count();
        }

        @Transactional(isolation = Isolation.SERIALIZABLE)
        @TicketrailListener(value = "repositories.serializable", inTransaction = true)
        long serializable(String repository) {
            return plain(repository);
        }

        @TicketrailListener(value = "repositories.tenant", inTransaction = true)
        void inTenant(String id) {
            entities.createNativeQuery("SET LOCAL search_path = tenant").executeUpdate();
            Booking booking = new Booking();
            booking.id = id;
            entities.persist(booking);
            // Its deferred check needs the booking, which JPA has not written yet.
            jdbc().update("INSERT INTO tickets VALUES (?)", id);
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    jdbc().update("INSERT INTO booking VALUES ('callback')");
                }
            });
        }

        private JdbcTemplate jdbc() {
            return new JdbcTemplate(beans.getBean(DataSource.class));
        }
    }

    @BeforeAll
    static void start() throws Exception {
        DataSource database = new DriverManagerDataSource(Servers.database("repositories"));
        Outbox.install(database);
        sql = new JdbcTemplate(database);
        sql.execute("""
                CREATE TABLE booking (id text PRIMARY KEY, note text);
                CREATE SCHEMA tenant;
                CREATE TABLE tenant.booking (LIKE booking INCLUDING ALL);
                CREATE TABLE tenant.tickets (booking text REFERENCES tenant.booking INITIALLY DEFERRED);
                CREATE TABLE tenant.ticketrail_inbox (LIKE ticketrail_inbox INCLUDING ALL)""");
        RAIL.apply("""
                queues: { repositories.plain: { outcome_retention: 1h }, repositories.serializable: { outcome_retention: 1h },
                          repositories.tenant: { outcome_retention: 1h } }""");
        context = new AnnotationConfigApplicationContext();
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", Map.of("ticketrail.addr", RAIL.address())));
        context.registerBean(DataSource.class, () -> database);
        context.register(Application.class);
        context.refresh();
    }

    @AfterAll
    static void stop() {
        context.close();
    }

    private static MessageResult handled(String queue, String body) {
        String id = RAIL.client().queue("repositories." + queue).send(Message.of(body).maxAttempts(1)).id();
        return RAIL.client().message(id).await(PATIENCE).orElseThrow();
    }

    private static int rows(String table) {
        return sql.queryForObject("SELECT count(*) FROM " + table, Integer.class);
    }

    private static void in(String manager, Runnable work) {
        new TransactionTemplate(context.getBean(manager, PlatformTransactionManager.class)).executeWithoutResult(status -> work.run());
    }

    private static void afterCommit(Runnable work) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                work.run();
            }
        });
    }

    @Test
    void aRepositoryThatWouldJoinAtALowerLevelIsRefused() {
        for (String repository : new String[] {context.getBeanNamesForType(Bookings.class)[0], "lazy"}) {
            assertThat(handled("plain", repository).failure().orElseThrow().text()).contains("isolation level SERIALIZABLE");
            assertThat(handled("serializable", repository).failure()).isEmpty();
            in("transactionManager", () -> assertThat(context.getBean(repository, Counting.class).count()).isZero());
        }
        assertThat(handled("plain", "ofBilling").failure()).isEmpty();
    }

    @Test
    void entitiesAreFlushedUnderTheHandlersSearchPathAndTheInboxKeepsItsOwn() {
        int markers = rows("public.ticketrail_inbox");
        assertThat(handled("tenant", "b-1").failure()).isEmpty();
        assertThat(sql.queryForList("SELECT id FROM tenant.booking", String.class)).containsExactlyInAnyOrder("b-1", "callback");
        assertThat(rows("public.booking")).isZero();
        assertThat(rows("public.ticketrail_inbox")).isEqualTo(markers + 1);
        assertThat(rows("tenant.ticketrail_inbox")).isZero();
    }

    @Test
    void afterTheCommitOfAnotherDatabaseTheOutboxJoinsTheOuterTransaction() {
        Runnable send = () -> context.getBean(Outbox.class).queue("mail").send("billed");
        Runnable bill = () -> in("billing", () -> {
            assertThatThrownBy(send::run).hasMessageContaining("innermost");
            afterCommit(send);
        });
        assertThatThrownBy(() -> in("transactionManager", () -> {
            bill.run();
            throw new ArithmeticException();
        })).isInstanceOf(ArithmeticException.class);
        assertThatThrownBy(() -> in("billing", () -> afterCommit(send))).hasMessageContaining("has ended");
        assertThat(rows("ticketrail_outbox")).isZero();
        in("transactionManager", bill);
        assertThat(rows("ticketrail_outbox")).isOne();
    }
}
