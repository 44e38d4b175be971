package io.github.ticketrail.spring;

import java.lang.reflect.Method;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.config.SmartInstantiationAwareBeanPostProcessor;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.core.NativeDetector;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.util.ReflectionUtils;

/**
 * Sees the calls that join a transaction, such as those of a {@code TransactionTemplate}. Spring shows them only to a subclass of the
 * manager: listeners hear nothing, {@code getTransaction} is final, and {@code validateExistingTransaction} holds for all threads. A
 * proxy of the interfaces could not be injected by the manager's class. So a copy replaces the manager, but only one that Spring Boot
 * has just made: whoever kept a reference to the original would configure, or verify, the wrong object.
 */
final class JoinWatch implements SmartInstantiationAwareBeanPostProcessor {
    private final ConfigurableListableBeanFactory beans;
    /** The managers that Spring Boot has made and that no other bean has been given yet, by name. */
    private final Map<String, Object> unshared = new ConcurrentHashMap<>();

    JoinWatch(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
    }

    @Override
    public boolean postProcessAfterInstantiation(Object bean, String name) {
        if (bean instanceof PlatformTransactionManager && isDeclaredByBoot(name)) {
            unshared.put(name, bean);
        }
        return true;
    }

    private boolean isDeclaredByBoot(String name) {
        Method factory = beans.containsBeanDefinition(name) && beans.getMergedBeanDefinition(name) instanceof RootBeanDefinition root
                ? root.getResolvedFactoryMethod() : null;
        return factory != null && factory.getDeclaringClass().getName().startsWith("org.springframework.boot.");
    }

    /** A bean in a circular reference gets the original. */
    @Override
    public Object getEarlyBeanReference(Object bean, String name) {
        unshared.remove(name);
        return bean;
    }

    /** This comes before the proxies and the spies that wrap a bean. One that has come even earlier stays. */
    @Override
    @SuppressWarnings("ReferenceEquality") // Another post-processor may have replaced the bean.
    public Object postProcessBeforeInitialization(Object bean, String name) {
        return bean instanceof PlatformTransactionManager manager && unshared.remove(name) == bean ? watching(manager) : bean;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof PlatformTransactionManager manager) {
            TransactionWatch.watch(manager);
        }
        return bean;
    }

    private static PlatformTransactionManager watching(PlatformTransactionManager manager) {
        // Those modules are optional, and a native image may hide the fields.
        return NativeDetector.inNativeImage() ? manager : switch (manager.getClass().getName()) {
            case "org.springframework.jdbc.datasource.DataSourceTransactionManager" -> OfDataSource.like(manager);
            case "org.springframework.jdbc.support.JdbcTransactionManager" -> OfJdbc.like(manager);
            case "org.springframework.orm.jpa.JpaTransactionManager" -> OfJpa.like(manager);
            default -> manager;
        };
    }

    static boolean watches(PlatformTransactionManager manager) {
        return manager.getClass().getEnclosingClass() == JoinWatch.class;
    }

    private static PlatformTransactionManager copy(PlatformTransactionManager original, AbstractPlatformTransactionManager copy) {
        ReflectionUtils.shallowCopyFieldState(original, copy);
        return copy;
    }

    private static void check(PlatformTransactionManager manager, DefaultTransactionStatus call, TransactionDefinition definition) {
        if (call.hasTransaction() && !call.isNewTransaction()) {
            SpringTransactions.checkJoin(definition, Objects.requireNonNullElse(definition.getName(), "a transaction"), () -> manager);
            TransactionWatch.joined(call);
        }
    }

    static class OfDataSource extends DataSourceTransactionManager {
        private static final long serialVersionUID = 1L;

        static PlatformTransactionManager like(PlatformTransactionManager original) {
            return copy(original, new OfDataSource());
        }

        @Override
        protected void prepareSynchronization(DefaultTransactionStatus status, TransactionDefinition definition) {
            check(this, status, definition);
            super.prepareSynchronization(status, definition);
        }
    }

    static class OfJdbc extends JdbcTransactionManager {
        private static final long serialVersionUID = 1L;

        static PlatformTransactionManager like(PlatformTransactionManager original) {
            return copy(original, new OfJdbc());
        }

        @Override
        protected void prepareSynchronization(DefaultTransactionStatus status, TransactionDefinition definition) {
            check(this, status, definition);
            super.prepareSynchronization(status, definition);
        }
    }

    static class OfJpa extends JpaTransactionManager {
        private static final long serialVersionUID = 1L;

        static PlatformTransactionManager like(PlatformTransactionManager original) {
            OfJpa jpa = new OfJpa();
            // Its field is final, so it is not copied.
            jpa.setJpaPropertyMap(((JpaTransactionManager) original).getJpaPropertyMap());
            return copy(original, jpa);
        }

        @Override
        protected void prepareSynchronization(DefaultTransactionStatus status, TransactionDefinition definition) {
            check(this, status, definition);
            super.prepareSynchronization(status, definition);
        }
    }
}
