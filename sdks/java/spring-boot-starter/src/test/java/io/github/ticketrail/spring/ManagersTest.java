package io.github.ticketrail.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.ticketrail.client.Outbox;
import jakarta.persistence.EntityManagerFactory;
import java.lang.reflect.Field;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.ReflectionUtils;

/** The outbox inside the transactions of other managers. Each of those is tried as a bean, and as a plain object. */
class ManagersTest {
    private static DataSource shop;
    private static DataSource billing;
    private static DataSource reports;
    private static EntityManagerFactory entities;

    private Outbox outbox;
    private PlatformTransactionManager own;
    private PlatformTransactionManager other;

    /** It binds a resource that is no connection, as the managers of Kafka and JMS do. */
    static class Broker extends AbstractPlatformTransactionManager {
        private static final long serialVersionUID = 1L;

        Broker(int synchronization) {
            setTransactionSynchronization(synchronization);
        }

        @Override
        protected Object doGetTransaction() {
            return new Object();
        }

        @Override
        protected void doBegin(Object transaction, TransactionDefinition definition) {
            TransactionSynchronizationManager.bindResource(this, transaction);
        }

        @Override
        protected void doCommit(DefaultTransactionStatus status) {}

        @Override
        protected void doRollback(DefaultTransactionStatus status) {}

        @Override
        protected void doCleanupAfterCompletion(Object transaction) {
            TransactionSynchronizationManager.unbindResource(this);
        }
    }

    @BeforeAll
    static void create() throws Exception {
        shop = new DriverManagerDataSource(Servers.database("inner_shop"));
        billing = new DriverManagerDataSource(Servers.database("inner_billing"));
        reports = new DriverManagerDataSource(Servers.database("inner_reports"));
        Outbox.install(shop);
        LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
        factory.setDataSource(shop);
        factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
        factory.setManagedTypes(PersistenceManagedTypes.of(TransactionTest.Booking.class.getName()));
        factory.afterPropertiesSet();
        entities = factory.getObject();
    }

    @AfterAll
    static void close() {
        entities.close();
    }

    private void with(PlatformTransactionManager ofShop, PlatformTransactionManager inner, boolean isBean, Runnable test) {
        var application = Servers.application().withBean(DataSource.class, () -> shop)
                .withBean("own", PlatformTransactionManager.class, () -> ofShop, bean -> bean.setPrimary(true));
        (isBean ? application.withBean("other", PlatformTransactionManager.class, () -> inner) : application).run(context -> {
            outbox = context.getBean(Outbox.class);
            own = context.getBean("own", PlatformTransactionManager.class);
            other = isBean ? context.getBean("other", PlatformTransactionManager.class) : inner;
            test.run();
        });
    }

    private void withBilling(boolean isBean, Runnable test) {
        for (PlatformTransactionManager ofShop : List.of(new JdbcTransactionManager(shop), new JpaTransactionManager(entities))) {
            with(ofShop, new DataSourceTransactionManager(billing), isBean, test);
        }
    }

    private static void in(PlatformTransactionManager manager, Consumer<TransactionTemplate> attributes, Runnable work) {
        TransactionTemplate transaction = new TransactionTemplate(manager);
        attributes.accept(transaction);
        transaction.executeWithoutResult(status -> work.run());
    }

    private static void in(PlatformTransactionManager manager, Runnable work) {
        in(manager, transaction -> {}, work);
    }

    private static void rollingBack(PlatformTransactionManager manager, Runnable work) {
        new TransactionTemplate(manager).executeWithoutResult(status -> {
            work.run();
            status.setRollbackOnly();
        });
    }

    /** Runs the work in both callbacks. Spring only logs what the second one throws. */
    private static void afterCommit(Runnable work) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                work.run();
            }

            @Override
            public void afterCompletion(int status) {
                work.run();
            }
        });
    }

    private void send() {
        outbox.queue("mail").send("a");
    }

    private void assertRefused() {
        assertThatThrownBy(this::send).isInstanceOf(IllegalTransactionStateException.class).hasMessageContaining("innermost");
    }

    private static void assertSent(int rows) {
        assertThat(new JdbcTemplate(shop).update("DELETE FROM ticketrail_outbox")).isEqualTo(rows);
    }

    /** The rows of this work commit with the shop's transaction. */
    private void assertFollowsTheShop(int rows, Runnable work) {
        rollingBack(own, work);
        assertSent(0);
        in(own, work);
        assertSent(rows);
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void onlyAWritingTransactionOfAnotherDatabaseRefusesACall(boolean isBean) {
        withBilling(isBean, () -> {
            assertFollowsTheShop(1, () -> in(other, reading -> reading.setReadOnly(true), this::send));
            assertFollowsTheShop(0, () -> in(other, this::assertRefused));
        });
    }

    @Test
    void aReadOnlyTransactionOrABrokersHidesNoWritingOne() {
        withBilling(true, () -> assertFollowsTheShop(0, () -> in(other, () -> {
            in(new JdbcTransactionManager(reports), reading -> reading.setReadOnly(true), this::assertRefused);
            in(new Broker(Broker.SYNCHRONIZATION_NEVER), this::assertRefused);
        })));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aJoinMakesTheShopsTransactionTheInnermostUntilItEnds(boolean isBean) {
        withBilling(isBean, () -> assertFollowsTheShop(1, () -> rollingBack(other, () -> {
            in(own, () -> {
                new JdbcTemplate(reports).execute("SELECT 1");
                send();
                in(new JdbcTransactionManager(reports), this::assertRefused);
            });
            assertRefused();
        })));
        with(new JdbcTransactionManager(shop), new JdbcTransactionManager(billing), isBean, () -> assertFollowsTheShop(1, () ->
                in(other, () -> in(own, nested -> nested.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED), this::send))));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void theCallbacksAfterTheInnerCommitAreOutside(boolean isBean) {
        withBilling(isBean, () -> assertFollowsTheShop(2, () -> in(other, () -> afterCommit(this::send))));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void noInnerTransactionHidesThatTheShopsHasEnded(boolean isBean) {
        withBilling(isBean, () -> assertFollowsTheShop(0, () -> afterCommit(() -> in(other, reading -> reading.setReadOnly(true),
                () -> assertThatThrownBy(this::send).hasMessageContaining("has ended")))));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aManagerWithoutADatabaseRefusesNothing(boolean isBean) {
        IntConsumer test = synchronization -> with(new JdbcTransactionManager(shop), new Broker(synchronization), isBean, () -> {
            assertFollowsTheShop(1, () -> in(other, this::send));
            assertFollowsTheShop(1, () -> rollingBack(other, () -> in(own, this::send)));
        });
        test.accept(Broker.SYNCHRONIZATION_NEVER);
        test.accept(Broker.SYNCHRONIZATION_ALWAYS);
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    @SuppressWarnings("serial") // The subclasses are never serialized.
    void whereAJoinCannotBeSeenTheShopCommitsOnlyIfTheInnerTransactionHas(boolean isBean) {
        for (PlatformTransactionManager subclass : List.of(new JdbcTransactionManager(shop) {}, new JpaTransactionManager(entities) {})) {
            with(subclass, new JdbcTransactionManager(billing), isBean, () -> {
                assertFollowsTheShop(1, () -> in(other, () -> in(own, this::send)));
                assertThatThrownBy(() -> in(own, () -> rollingBack(other, this::send))).hasMessageContaining("rollback-only");
                assertSent(0);
            });
        }
    }

    @Test
    void theBeanHasTheClassAndTheSettingsOfTheApplicationsManager() {
        JpaTransactionManager jpa = new JpaTransactionManager();
        jpa.setEntityManagerFactory(entities);
        jpa.setJpaPropertyMap(Map.of("jakarta.persistence.query.timeout", 7));
        for (var original : List.of(new DataSourceTransactionManager(shop), new JdbcTransactionManager(shop), jpa)) {
            original.setDefaultTimeout(7);
            with(original, original, false, () -> {
                assertThat(own).isInstanceOf(original.getClass());
                assertThat(((AbstractPlatformTransactionManager) own).getTransactionExecutionListeners())
                        .containsAll(original.getTransactionExecutionListeners());
                ReflectionUtils.doWithFields(original.getClass(), field -> assertSame(field, original),
                        field -> !field.getName().equals("transactionExecutionListeners"));
                in(original, this::send);
                assertSent(1);
            });
        }
    }

    private void assertSame(Field field, Object original) throws IllegalAccessException {
        field.setAccessible(true);
        assertThat(field.get(own)).as(field.getName()).isEqualTo(field.get(original));
    }
}
