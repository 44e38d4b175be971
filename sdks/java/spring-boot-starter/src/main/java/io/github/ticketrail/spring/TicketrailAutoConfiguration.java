package io.github.ticketrail.spring;

import io.github.ticketrail.client.Hook;
import io.github.ticketrail.client.JsonCodec;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.Tracing;
import io.github.ticketrail.client.internal.DirectCalls;
import io.micrometer.core.instrument.MeterRegistry;
import io.opentelemetry.api.OpenTelemetry;
import java.nio.file.Path;
import java.util.Map;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.util.StringUtils;

/** Makes the {@link TicketrailClient}, and runs the workers. A bean of your own replaces the one of its type. */
@AutoConfiguration
@EnableConfigurationProperties(TicketrailProperties.class)
@Import({InboxConfiguration.class, OutboxConfiguration.class, HealthConfiguration.class})
public final class TicketrailAutoConfiguration {
    TicketrailAutoConfiguration() {}

    @Bean
    @ConditionalOnMissingBean
    TicketrailClient ticketrailClient(
            TicketrailProperties properties,
            ObjectProvider<JsonCodec> codec,
            ObjectProvider<Tracing> tracing,
            ObjectProvider<Hook> hooks,
            ListableBeanFactory beans) {
        // The variables have come through the properties, with Spring's order of precedence.
        TicketrailClient.Builder client = TicketrailClient.builder()
                .environment(Map.of())
                .addresses(properties.addr())
                .followHints(properties.followHints())
                .namespace(properties.namespace())
                .timeout(properties.timeout())
                .codec(codec.getIfAvailable(() -> Mappers.codec(beans)))
                .tracing(tracing.getIfAvailable(Tracing::global))
                .hook(new LogContext());
        hooks.orderedStream().forEach(client::hook);
        if (StringUtils.hasLength(properties.token())) {
            client.token(properties.token());
        } else if (StringUtils.hasLength(properties.tokenFile())) {
            client.tokenFile(Path.of(properties.tokenFile()));
        }
        TicketrailProperties.Tls tls = properties.tls();
        if (StringUtils.hasLength(tls.ca())) {
            client.caFile(Path.of(tls.ca()));
        }
        if (StringUtils.hasLength(tls.cert()) != StringUtils.hasLength(tls.key())) {
            throw new IllegalArgumentException("expected both ticketrail.tls.cert and ticketrail.tls.key, but only one is set");
        }
        if (StringUtils.hasLength(tls.cert())) {
            client.clientCertificate(Path.of(tls.cert()), Path.of(tls.key()));
        }
        return client.build();
    }

    @Bean
    WorkerLifecycle ticketrailWorkers(
            ConfigurableApplicationContext context, TicketrailClient client, TicketrailProperties properties) {
        return new WorkerLifecycle(context, new WorkerFinder(context, client, properties), properties.workers());
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(OpenTelemetry.class)
    static class TracingConfiguration {
        @Bean
        @ConditionalOnMissingBean
        Tracing ticketrailTracing(ObjectProvider<OpenTelemetry> openTelemetry) {
            OpenTelemetry bean = openTelemetry.getIfUnique();
            return bean == null ? Tracing.global() : Tracing.of(bean);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterRegistry.class)
    static class MetricsConfiguration {
        /** It is the outermost, so that it sees how each call ends. */
        @Bean
        @Order(Ordered.HIGHEST_PRECEDENCE)
        Hook ticketrailMetricsHook(ObjectProvider<MeterRegistry> registries) {
            MeterRegistry registry = registries.getIfUnique();
            return registry == null ? new Hook() {} : new MetricsHook(registry);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(PlatformTransactionManager.class)
    static class TransactionsConfiguration {
        /** Lets each client see Spring's transactions, for its warning of a direct call, and the inbox and the outbox their joins. */
        @Bean
        static BeanPostProcessor ticketrailTransactionWatch(ConfigurableListableBeanFactory beans) {
            DirectCalls.watch(TransactionWatch::isOpen);
            return new JoinWatch(beans);
        }
    }
}
