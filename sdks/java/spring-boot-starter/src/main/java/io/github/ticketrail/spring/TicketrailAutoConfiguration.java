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
import org.jspecify.annotations.Nullable;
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
        String token = optional("token", properties.token());
        String tokenFile = optional("token-file", properties.tokenFile());
        if (token != null) {
            client.token(token);
        } else if (tokenFile != null) {
            client.tokenFile(Path.of(tokenFile));
        }
        String ca = optional("tls.ca", properties.tls().ca());
        String cert = optional("tls.cert", properties.tls().cert());
        String key = optional("tls.key", properties.tls().key());
        if (ca != null) {
            client.caFile(Path.of(ca));
        }
        if ((cert == null) != (key == null)) {
            throw new IllegalArgumentException("expected both ticketrail.tls.cert and ticketrail.tls.key, but only one is set");
        }
        if (cert != null) {
            client.clientCertificate(Path.of(cert), Path.of(key));
        }
        return client.build();
    }

    /** An empty value is refused: it is what a placeholder leaves of a variable that is missing. */
    private static @Nullable String optional(String property, @Nullable String value) {
        if (value != null && value.isBlank()) {
            throw new IllegalArgumentException("expected a value or none for ticketrail." + property + ", but it is empty");
        }
        return "none".equals(value) ? null : value;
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
        /** Lets each client see Spring's transactions, to refuse a direct call in one, and the inbox and the outbox their joins. */
        @Bean
        static BeanPostProcessor ticketrailTransactionWatch(ConfigurableListableBeanFactory beans) {
            DirectCalls.watch(TransactionWatch::isWriting);
            return new JoinWatch(beans);
        }
    }
}
