package io.github.ticketrail.spring;

import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.TicketrailException;
import io.github.ticketrail.client.Worker;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingClass;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/**
 * Two health indicators, because a restart of the application may mend a worker that has ended, but never a cluster that is down.
 * Spring Boot 3 and 4 have the interface in different packages.
 */
@Configuration(proxyBeanMethods = false)
@ConditionalOnExpression("${management.health.ticketrail.enabled:${management.health.defaults.enabled:true}}")
class HealthConfiguration {
    private static final String BOOT_4 = "org.springframework.boot.health.contributor.HealthIndicator";
    private static final Duration PATIENCE = Duration.ofSeconds(2);

    private record Report(String status, Map<String, String> details) {}

    private static Report cluster(TicketrailClient client) {
        try {
            client.ping(PATIENCE);
            return new Report("UP", Map.of("namespace", client.namespace()));
        } catch (TicketrailException error) {
            return new Report("DOWN", Map.of("namespace", client.namespace(), "error", error.toString()));
        }
    }

    private static Report workers(WorkerLifecycle lifecycle) {
        Map<String, String> states = new LinkedHashMap<>();
        lifecycle.workers().forEach((name, worker) -> states.put(
                name, worker.failure().map(error -> "failed: " + error).orElseGet(() -> state(worker, lifecycle.stillHung(name)))));
        boolean isDown = states.values().stream().anyMatch(state -> state.startsWith("failed") || state.equals("stalled"));
        return new Report(isDown ? "DOWN" : "UP", states);
    }

    /** Only a new process gets rid of the handlers that hang in its predecessors. */
    private static String state(Worker worker, long hungBefore) {
        return hungBefore > 0 || worker.state() == Worker.State.STALLED ? "stalled" : worker.isRunning() ? "running" : "stopped";
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = BOOT_4)
    static class Boot4 {
        @Bean
        @ConditionalOnMissingBean(name = "ticketrailHealthIndicator")
        HealthIndicator ticketrailHealthIndicator(TicketrailClient client) {
            return () -> health(cluster(client));
        }

        @Bean
        @ConditionalOnMissingBean(name = "ticketrailWorkersHealthIndicator")
        HealthIndicator ticketrailWorkersHealthIndicator(WorkerLifecycle lifecycle) {
            return () -> health(workers(lifecycle));
        }

        private static Health health(Report report) {
            return Health.status(report.status).withDetails(report.details).build();
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "org.springframework.boot.actuate.health.HealthIndicator")
    @ConditionalOnMissingClass(BOOT_4)
    static class Boot3 {
        @Bean
        @ConditionalOnMissingBean(name = "ticketrailHealthIndicator")
        org.springframework.boot.actuate.health.HealthIndicator ticketrailHealthIndicator(TicketrailClient client) {
            return () -> health(cluster(client));
        }

        @Bean
        @ConditionalOnMissingBean(name = "ticketrailWorkersHealthIndicator")
        org.springframework.boot.actuate.health.HealthIndicator ticketrailWorkersHealthIndicator(WorkerLifecycle lifecycle) {
            return () -> health(workers(lifecycle));
        }

        private static org.springframework.boot.actuate.health.Health health(Report report) {
            return org.springframework.boot.actuate.health.Health.status(report.status).withDetails(report.details).build();
        }
    }
}
