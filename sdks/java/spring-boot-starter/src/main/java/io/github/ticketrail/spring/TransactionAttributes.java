package io.github.ticketrail.spring;

import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.client.Transactions;
import java.lang.reflect.Method;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.beans.factory.NoSuchBeanDefinitionException;
import org.springframework.beans.factory.annotation.BeanFactoryAnnotationUtils;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.config.EmbeddedValueResolver;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.interceptor.NoRollbackRuleAttribute;
import org.springframework.transaction.interceptor.RuleBasedTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttributeSource;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.StringUtils;

/**
 * Honours or refuses each attribute of the {@code @Transactional} of a handler with {@code inTransaction}. Its proxy only joins the
 * inbox's transaction, and Spring then ignores most of them. This needs spring-tx, which is optional.
 */
final class TransactionAttributes {
    private static final String REPOSITORY = "org.springframework.data.repository.Repository";

    private final ConfigurableListableBeanFactory beans;
    /** As Spring's proxies find it: on the method, its class or an interface, and also if the method is not public. */
    private final AnnotationTransactionAttributeSource source = new AnnotationTransactionAttributeSource(false);
    private @Nullable TransactionManager configured;

    /** From now on, a call that would join a handler's transaction at a lower isolation level than its own fails. */
    TransactionAttributes(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
        source.setEmbeddedValueResolver(new EmbeddedValueResolver(beans));
        for (TransactionAspectSupport interceptor : beans.getBeansOfType(TransactionAspectSupport.class, false, false).values()) {
            configured = configured == null ? interceptor.getTransactionManager() : configured;
            check(interceptor);
        }
        // Each repository of Spring Data has an interceptor of its own, which is no bean.
        if (ClassUtils.isPresent(REPOSITORY, beans.getBeanClassLoader())) {
            Class<?> repository = ClassUtils.resolveClassName(REPOSITORY, beans.getBeanClassLoader());
            beans.addBeanPostProcessor(new BeanPostProcessor() {
                @Override
                public Object postProcessAfterInitialization(Object lazy, String name) {
                    if (repository.isInstance(lazy)) {
                        checkInterceptorsOf(lazy);
                    }
                    return lazy;
                }
            });
            Stream.of(beans.getBeanNamesForType(repository, false, false)).filter(beans::containsSingleton)
                    .forEach(name -> checkInterceptorsOf(beans.getBean(name)));
        }
    }

    private void checkInterceptorsOf(Object bean) {
        for (Object layer = bean; layer instanceof Advised proxy; layer = AopProxyUtils.getSingletonTarget(layer)) {
            for (Advisor advisor : proxy.getAdvisors()) {
                if (advisor.getAdvice() instanceof TransactionAspectSupport interceptor) {
                    check(interceptor);
                }
            }
        }
    }

    private void check(TransactionAspectSupport interceptor) {
        TransactionAttributeSource usual = interceptor.getTransactionAttributeSource();
        if (usual != null) {
            // A repository names its manager, and the getter is protected.
            String manager = (String) new DirectFieldAccessor(interceptor).getPropertyValue("transactionManagerBeanName");
            interceptor.setTransactionAttributeSource(
                    new Checking(this, usual instanceof Checking earlier ? earlier.usual : usual, manager));
        }
    }

    /**
     * Returns what replaces an exception of the method that its {@code noRollbackFor} matches. A failed attempt must leave nothing: it
     * runs again, or its saga takes it for one without an effect. A {@link TaskException} stays: it is the method's own verdict.
     */
    UnaryOperator<Exception> failuresOf(Class<?> type, Method method) {
        if (!(source.getTransactionAttribute(method, type) instanceof RuleBasedTransactionAttribute rules)) {
            return UnaryOperator.identity();
        }
        return error -> {
            boolean wouldCommit = !rules.rollbackOn(error) && rules.getRollbackRules().stream()
                    .anyMatch(rule -> rule instanceof NoRollbackRuleAttribute && rule.getDepth(error) >= 0);
            // PostgreSQL commits nothing after a failed statement either, and the inbox must still see an outage as one.
            if (!wouldCommit || SpringTransactions.find(SQLException.class, error).isPresent()) {
                return error;
            }
            if (SpringTransactions.find(TaskException.class, error).isPresent()) {
                LogFactory.getLog(TransactionAttributes.class).warn("The changes of " + type.getName() + "." + method.getName()
                        + " are rolled back despite noRollbackFor or dontRollbackOn, since it has inTransaction and threw " + error);
                return error;
            }
            return TaskException.retry("ROLLED_BACK", "expected to commit, as noRollbackFor or dontRollbackOn asks, but with inTransaction "
                    + "each exception rolls back; catch it in the method: " + error).because(error);
        };
    }

    /** Returns what gives the inbox's transactions the method's attributes. Both throw {@link IllegalArgumentException} to refuse. */
    UnaryOperator<Transactions> of(Class<?> type, Method method) {
        TransactionAttribute attribute = source.getTransactionAttribute(method, type);
        if (attribute == null) {
            return UnaryOperator.identity();
        }
        // Changes outside the inbox's transaction would be made twice after a crash, or be lost although the message is acked.
        String apart = apart(attribute);
        if (apart != null || attribute.isReadOnly()) {
            throw refusal(apart == null ? "readOnly" : apart, "give the method a plain @Transactional");
        }
        return ofInbox -> {
            if (!(ofInbox instanceof SpringTransactions spring)) {
                return onConnection(ofInbox, attribute);
            }
            TransactionManager manager = managerOf(attribute, type, null);
            if (manager != null && !spring.isJoinedBy(manager)) {
                String name = StringUtils.hasText(attribute.getQualifier()) ? " " + attribute.getQualifier() : "";
                throw refusal("another transaction manager" + name, "name the manager of the inbox's database");
            }
            if (attribute.getPropagationBehavior() == TransactionDefinition.PROPAGATION_NESTED
                    && manager instanceof AbstractPlatformTransactionManager own && !own.isNestedTransactionAllowed()) {
                throw refusal("NESTED, which its manager does not allow", "give the method a plain @Transactional");
            }
            return spring.with(attribute);
        };
    }

    /** The name of a propagation that does not join. */
    private static @Nullable String apart(TransactionDefinition attribute) {
        return switch (attribute.getPropagationBehavior()) {
            case TransactionDefinition.PROPAGATION_REQUIRES_NEW -> "REQUIRES_NEW";
            case TransactionDefinition.PROPAGATION_NOT_SUPPORTED -> "NOT_SUPPORTED";
            case TransactionDefinition.PROPAGATION_NEVER -> "NEVER";
            default -> null;
        };
    }

    private static IllegalArgumentException refusal(String found, String advice) {
        return new IllegalArgumentException("expected a method that writes in the inbox's transaction, but it is @Transactional with "
                + found + "; " + advice + ", or remove inTransaction");
    }

    /** For transactions of the application's own, which take no attributes. */
    private static Transactions onConnection(Transactions own, TransactionAttribute attribute) {
        if (attribute.getTimeout() != TransactionDefinition.TIMEOUT_DEFAULT) {
            throw refusal("a timeout, which only SpringTransactions can apply", "use those for the inbox");
        }
        return attribute.getIsolationLevel() == TransactionDefinition.ISOLATION_DEFAULT ? own : new Transactions() {
            @Override
            public <T> T run(Work<T> work) throws Exception {
                return own.run(db -> {
                    try (Statement statement = db.createStatement()) {
                        statement.execute("SET TRANSACTION ISOLATION LEVEL "
                                + SpringTransactions.nameOfLevel(attribute.getIsolationLevel()).replace('_', ' '));
                    }
                    return work.run(db);
                });
            }
        };
    }

    /** The manager that Spring's proxy uses, if there is one. {@code named} is the default of its interceptor. */
    private @Nullable TransactionManager managerOf(TransactionAttribute attribute, @Nullable Class<?> type, @Nullable String named) {
        if (StringUtils.hasText(attribute.getQualifier())) {
            return BeanFactoryAnnotationUtils.qualifiedBeanOfType(beans, TransactionManager.class, attribute.getQualifier());
        }
        String ofClass = type == null ? null : BeanFactoryAnnotationUtils.getQualifierValue(type);
        try {
            if (StringUtils.hasText(ofClass)) {
                return BeanFactoryAnnotationUtils.qualifiedBeanOfType(beans, TransactionManager.class, ofClass);
            }
        } catch (NoSuchBeanDefinitionException none) {
            // The qualifier of a class need not be that of a manager.
        }
        if (StringUtils.hasText(named)) {
            return BeanFactoryAnnotationUtils.qualifiedBeanOfType(beans, TransactionManager.class, named);
        }
        return configured == null ? beans.getBeanProvider(TransactionManager.class).getIfUnique() : configured;
    }

    /** An interceptor asks its source at each call. That also shows the joins that {@link JoinWatch} cannot see. */
    private record Checking(TransactionAttributes attributes, TransactionAttributeSource usual, @Nullable String manager)
            implements TransactionAttributeSource {
        @Override
        public boolean isCandidateClass(Class<?> type) {
            return usual.isCandidateClass(type);
        }

        @Override
        public @Nullable TransactionAttribute getTransactionAttribute(Method method, @Nullable Class<?> type) {
            TransactionAttribute attribute = usual.getTransactionAttribute(method, type);
            if (attribute != null && apart(attribute) == null) {
                SpringTransactions.checkJoin(attribute, method.getName(), () -> attributes.managerOf(attribute, type, manager));
            }
            return attribute;
        }
    }
}
