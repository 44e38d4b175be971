package io.github.ticketrail.spring;

import io.github.ticketrail.client.JsonCodec;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.Tracing;
import io.opentelemetry.api.OpenTelemetry;
import java.nio.file.Path;
import java.util.Map;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.util.StringUtils;

/** Makes the {@link TicketrailClient}, and runs the workers. A bean of your own replaces the one of its type. */
@AutoConfiguration
@EnableConfigurationProperties(TicketrailProperties.class)
@Import({InboxConfiguration.class, HealthConfiguration.class})
public final class TicketrailAutoConfiguration {
    TicketrailAutoConfiguration() {}

    @Bean
    @ConditionalOnMissingBean
    TicketrailClient ticketrailClient(
            TicketrailProperties properties,
            ObjectProvider<JsonCodec> codec,
            ObjectProvider<Tracing> tracing,
            ListableBeanFactory beans) {
        // The variables have come through the properties, with Spring's order of precedence.
        TicketrailClient.Builder client = TicketrailClient.builder()
                .environment(Map.of())
                .addresses(properties.addr())
                .followHints(properties.followHints())
                .namespace(properties.namespace())
                .timeout(properties.timeout())
                .codec(codec.getIfAvailable(() -> Mappers.codec(beans)))
                .tracing(tracing.getIfAvailable(Tracing::global));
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
        return new WorkerLifecycle(new WorkerFinder(context, client, properties), properties.workers().autoStartup());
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
}
