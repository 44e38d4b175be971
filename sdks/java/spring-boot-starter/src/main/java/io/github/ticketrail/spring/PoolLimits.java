package io.github.ticketrail.spring;

import io.github.ticketrail.client.WorkerBuilder;
import io.github.ticketrail.client.internal.Hosting;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.config.EmbeddedValueResolver;
import org.springframework.boot.jdbc.metadata.CompositeDataSourcePoolMetadataProvider;
import org.springframework.boot.jdbc.metadata.DataSourcePoolMetadata;
import org.springframework.boot.jdbc.metadata.DataSourcePoolMetadataProvider;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.util.StringUtils;

/**
 * Keeps the workers whose handlers each hold a connection from taking a whole pool. The rest is for requests, and for the handlers'
 * own inner transactions, which would otherwise wait for each other. This needs spring-jdbc, which is optional.
 */
final class PoolLimits {
    /** A tenth of the connections is left to the application, and at least one. */
    private static final int SPARE_ONE_OF = 10;
    private static final Set<Integer> BEGINS_TRANSACTION = Set.of(TransactionDefinition.PROPAGATION_REQUIRED,
            TransactionDefinition.PROPAGATION_REQUIRES_NEW, TransactionDefinition.PROPAGATION_NESTED);

    private final ConfigurableListableBeanFactory beans;
    private final AnnotationTransactionAttributeSource attributes = new AnnotationTransactionAttributeSource(false);
    /** Whether all methods of a worker are {@code @Transactional} with the default manager. */
    private final Map<WorkerBuilder<?>, Boolean> isTransactional = new HashMap<>();

    PoolLimits(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
        attributes.setEmbeddedValueResolver(new EmbeddedValueResolver(beans));
    }

    void addMethod(WorkerBuilder<?> worker, Class<?> type, Method method) {
        TransactionAttribute attribute = attributes.getTransactionAttribute(method, type);
        boolean begins = attribute != null && !StringUtils.hasText(attribute.getQualifier())
                && BEGINS_TRANSACTION.contains(attribute.getPropagationBehavior());
        isTransactional.merge(worker, begins, Boolean::logicalAnd);
    }

    void applyTo(Collection<WorkerBuilder<?>> workers) {
        IdentityHashMap<DataSource, List<WorkerBuilder<?>>> byPool = new IdentityHashMap<>();
        for (WorkerBuilder<?> worker : workers) {
            DataSource pool = poolOf(worker);
            if (pool != null) {
                byPool.computeIfAbsent(pool, _ -> new ArrayList<>()).add(worker);
            }
        }
        byPool.forEach(this::limit);
    }

    private @Nullable DataSource poolOf(WorkerBuilder<?> worker) {
        if (Hosting.get().transactions(worker) instanceof SpringTransactions transactions) {
            return transactions.database();
        }
        DataSource only = isTransactional.getOrDefault(worker, false) ? beans.getBeanProvider(DataSource.class).getIfUnique() : null;
        // Such a transaction may never take a connection.
        return only instanceof LazyConnectionDataSourceProxy ? null : only;
    }

    private void limit(DataSource pool, List<WorkerBuilder<?>> workers) {
        var providers = beans.getBeanProvider(DataSourcePoolMetadataProvider.class).orderedStream().toList();
        DataSourcePoolMetadata about = new CompositeDataSourcePoolMetadataProvider(providers).getDataSourcePoolMetadata(pool);
        Integer size = about == null ? null : about.getMax();
        if (size == null || size <= 0) {
            return;
        }
        int allowed = Math.max(1, size - Math.max(1, size / SPARE_ONE_OF));
        int wanted = workers.stream().mapToInt(Hosting.get()::maxHandlers).sum();
        if (wanted > allowed) {
            LogFactory.getLog(PoolLimits.class).info("The workers in transactions run " + allowed + " calls at a time together: their "
                    + "concurrency, with max-overdue, adds up to " + wanted + ", but the pool has " + size + " connections");
            Hosting.get().shareConnections(workers, allowed);
            if (workers.stream().anyMatch(worker -> Hosting.get().transactions(worker) == null)) {
                beans.getBeanProvider(TransactionManager.class).ifUnique(manager -> ConnectionReporter.attach(manager, pool));
            }
        }
    }
}
