package io.github.ticketrail.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.ticketrail.client.Outbox;
import jakarta.persistence.EntityManagerFactory;
import java.lang.reflect.Field;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiFunction;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.target.SingletonTargetSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration;
import org.springframework.boot.jdbc.autoconfigure.DataSourceTransactionManagerAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.support.GenericApplicationContext;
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
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.interceptor.MatchAlwaysTransactionAttributeSource;
import org.springframework.transaction.interceptor.TransactionInterceptor;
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

    private static ApplicationContextRunner bootsJdbc() {
        return Servers.application().withBean(DataSource.class, () -> shop)
                .withConfiguration(AutoConfigurations.of(DataSourceTransactionManagerAutoConfiguration.class));
    }

    private static ApplicationContextRunner bootsJpa() {
        return Servers.application().withBean(DataSource.class, () -> shop)
                .withBean(EntityManagerFactory.class, () -> entities, bean -> bean.setDestroyMethodName(""))
                .withConfiguration(AutoConfigurations.of(HibernateJpaAutoConfiguration.class));
    }

    private static ApplicationContextRunner declaring(PlatformTransactionManager manager) {
        return bootsJdbc().withBean("transactionManager", PlatformTransactionManager.class, () -> manager);
    }

    @SuppressWarnings("serial") // The subclass is never serialized.
    private static List<ApplicationContextRunner> declared() {
        return List.of(declaring(new JpaTransactionManager(entities)), declaring(new JdbcTransactionManager(shop) {}));
    }

    private static List<ApplicationContextRunner> all() {
        return Stream.concat(Stream.of(bootsJdbc(), bootsJpa()), declared().stream()).toList();
    }

    private void with(ApplicationContextRunner application, PlatformTransactionManager inner, boolean isBean, Runnable test) {
        // Spring Boot declares no manager beside another candidate.
        (isBean ? application.withBean("other", PlatformTransactionManager.class, () -> inner, bean -> bean.setAutowireCandidate(false))
                : application).run(context -> {
            outbox = context.getBean(Outbox.class);
            own = context.getBean("transactionManager", PlatformTransactionManager.class);
            other = isBean ? context.getBean("other", PlatformTransactionManager.class) : inner;
            test.run();
        });
    }

    private void withBilling(List<ApplicationContextRunner> applications, boolean isBean, Runnable test) {
        applications.forEach(application -> with(application, new DataSourceTransactionManager(billing), isBean, test));
    }

    private void withBilling(boolean isBean, Runnable test) {
        withBilling(all(), isBean, test);
    }

    /** Runs the work as a {@code @Transactional} method of this manager. */
    private static void inMethod(TransactionManager manager, Runnable work) {
        ProxyFactory proxy = new ProxyFactory(Runnable.class, new SingletonTargetSource(work));
        proxy.addAdvice(new TransactionInterceptor(manager, new MatchAlwaysTransactionAttributeSource()));
        ((Runnable) proxy.getProxy()).run();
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
        PlatformTransactionManager watched = new JdbcTransactionManager(reports);
        TransactionWatch.watch(watched);
        withBilling(List.of(bootsJdbc(), bootsJpa()), isBean, () -> assertFollowsTheShop(1, () -> rollingBack(other, () -> {
            in(own, () -> {
                new JdbcTemplate(reports).execute("SELECT 1");
                send();
                in(watched, this::assertRefused);
            });
            assertRefused();
        })));
        withBilling(List.of(bootsJdbc(), declaring(new JdbcTransactionManager(shop))), isBean, () -> assertFollowsTheShop(1, () ->
                rollingBack(other, () ->
                        in(own, nested -> nested.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED), this::send))));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aMethodOfAnyManagerJoinsTheShopsTransaction(boolean isBean) {
        Consumer<TransactionManager> test = joining -> assertFollowsTheShop(1, () -> rollingBack(other, () -> {
            inMethod(joining, this::send);
            assertRefused();
        }));
        withBilling(isBean, () -> test.accept(own));
        withBilling(List.of(bootsJdbc()), isBean, () -> test.accept(new DataSourceTransactionManager(shop)));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aMethodOfAnotherDatabaseRefusesACallAlsoIfItJoins(boolean isBean) {
        withBilling(isBean, () -> {
            Runnable work = () -> {
                inMethod(other, this::assertRefused);
                inMethod(other, () -> inMethod(own, this::send));
                send();
            };
            assertFollowsTheShop(2, () -> rollingBack(other, () -> inMethod(own, work)));
            rollingBack(other, () -> inMethod(own, work));
            assertSent(2);
            assertFollowsTheShop(0, () -> inMethod(other, this::assertRefused));
            inMethod(other, () -> inMethod(other, () -> in(own, this::send)));
            assertSent(1);
        });
    }

    @Test
    void aRowFollowsTheInnermostOfTwoManagersThatAreNoBeans() {
        with(bootsJdbc(), new JdbcTransactionManager(billing), false, () -> {
            Runnable work = () -> in(own, () -> rollingBack(new JdbcTransactionManager(reports), this::send));
            assertThatThrownBy(() -> in(own, () -> in(other, work))).hasMessageContaining("rollback-only");
            assertSent(0);
        });
    }

    @Test
    void aTransactionInsideAMethodDoesNotHideItsJoin() {
        withBilling(true, () -> assertFollowsTheShop(1, () -> rollingBack(other, () -> inMethod(own, () -> {
            in(new JdbcTransactionManager(reports), reading -> reading.setReadOnly(true), this::send);
            in(new JdbcTransactionManager(reports), this::assertRefused);
        }))));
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
        IntConsumer test = synchronization -> with(bootsJdbc(), new Broker(synchronization), isBean, () -> {
            assertFollowsTheShop(1, () -> in(other, this::send));
            assertFollowsTheShop(1, () -> rollingBack(other, () -> in(own, this::send)));
        });
        test.accept(Broker.SYNCHRONIZATION_NEVER);
        test.accept(Broker.SYNCHRONIZATION_ALWAYS);
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void whereAJoinCannotBeSeenTheShopCommitsOnlyIfTheInnerTransactionHas(boolean isBean) {
        withBilling(declared(), isBean, () -> assertFollowsTheShop(1, () -> inMethod(other, () -> in(own, this::send))));
        withBilling(List.of(bootsJdbc()), isBean, () ->
                assertFollowsTheShop(1, () -> in(other, () -> in(new DataSourceTransactionManager(shop), this::send))));
        withBilling(isBean, () -> {
            assertThatThrownBy(() -> in(own, () -> rollingBack(other, () -> in(own, () -> in(other, this::send)))))
                    .hasMessageContaining("rollback-only");
            assertSent(0);
        });
    }

    @Test
    void aManagerThatTheApplicationDeclaresIsTheBean() {
        for (var manager : List.of(new DataSourceTransactionManager(shop), new JdbcTransactionManager(shop),
                new JpaTransactionManager(entities))) {
            with(declaring(manager), manager, false, () -> assertThat(own).isSameAs(manager));
        }
    }

    /** Calls this with Spring Boot's manager before the starter sees it, and goes on with the result. */
    private static ApplicationContextRunner intercepting(
            ApplicationContextRunner application, BiFunction<BeanFactory, Object, Object> interceptor) {
        return application.withInitializer(context -> context.getBeanFactory().addBeanPostProcessor(new BeanPostProcessor() {
            @Override
            public Object postProcessBeforeInitialization(Object bean, String name) {
                return name.equals("transactionManager") ? interceptor.apply(context.getBeanFactory(), bean) : bean;
            }
        }));
    }

    @Test
    void aManagerThatWasSwappedForAnotherStays() {
        JdbcTransactionManager spy = new JdbcTransactionManager(shop);
        with(intercepting(bootsJdbc(), (beans, manager) -> spy), spy, false, () -> assertThat(own).isSameAs(spy));
    }

    record Audit(PlatformTransactionManager manager) {}

    @Test
    void aManagerInACircularReferenceStays() {
        var application = bootsJpa().withAllowCircularReferences(true).withInitializer(context ->
                ((GenericApplicationContext) context).registerBean(Audit.class, bean -> bean.setLazyInit(true)));
        intercepting(application, (beans, manager) -> beans.getBean(Audit.class).manager()).run(context ->
                assertThat(context.getBean(Audit.class).manager()).isSameAs(context.getBean("transactionManager")));
    }

    @Test
    void theBeanHasTheClassAndTheSettingsOfSpringBootsManager() {
        var plain = bootsJdbc().withPropertyValues("spring.dao.exceptiontranslation.enabled=false",
                "spring.persistence.exceptiontranslation.enabled=false");
        for (ApplicationContextRunner application : List.of(plain, bootsJdbc(), bootsJpa())) {
            AtomicReference<Object> made = new AtomicReference<>();
            withBilling(List.of(intercepting(application, (beans, manager) -> {
                ((AbstractPlatformTransactionManager) manager).setDefaultTimeout(7);
                if (manager instanceof JpaTransactionManager jpa) {
                    jpa.setJpaPropertyMap(Map.of("jakarta.persistence.query.timeout", 7));
                    jpa.afterPropertiesSet();
                }
                made.set(manager);
                return manager;
            })), false, () -> {
                Object original = made.get();
                assertThat(own).isInstanceOf(original.getClass()).isNotSameAs(original);
                ReflectionUtils.doWithFields(original.getClass(), field -> assertSame(field, original),
                        field -> !field.getName().equals("transactionExecutionListeners"));
            });
        }
    }

    private void assertSame(Field field, Object original) throws IllegalAccessException {
        field.setAccessible(true);
        assertThat(field.get(own)).as(field.getName()).isEqualTo(field.get(original));
    }
}
