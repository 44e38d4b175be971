package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.RAIL;
import static io.github.ticketrail.spring.Servers.application;
import static io.github.ticketrail.spring.Servers.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.testing.TestServer;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.context.Scope;
import io.opentelemetry.sdk.testing.junit5.OpenTelemetryExtension;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.health.contributor.Status;
import org.springframework.boot.jackson.autoconfigure.JacksonAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.core.io.ClassPathResource;

/** The client bean, and what it takes from the application. */
class ClientTest {
    record Order(String tableName, Map<String, Integer> items) {}

    static class Kitchen {
        final List<Order> orders = new CopyOnWriteArrayList<>();

        @TicketrailListener("${queue}")
        void cook(Order order) {
            orders.add(order);
        }
    }

    @Test
    void theVariablesOfRailAreProperties() {
        Map<String, Object> variables = Map.of(
                "TICKETRAIL_ADDR", RAIL.address() + "," + RAIL.address(), "TICKETRAIL_NAMESPACE", "shop",
                "TICKETRAIL_TOKEN_FILE", "none", "TICKETRAIL_TLS_CA", "none", "TICKETRAIL_FOLLOW_HINTS", "0");
        new ApplicationContextRunner()
                .withConfiguration(AutoConfigurations.of(TicketrailAutoConfiguration.class))
                .withInitializer(context -> context.getEnvironment().getPropertySources()
                        .addFirst(new SystemEnvironmentPropertySource("test-systemEnvironment", variables)))
                .run(context -> {
                    TicketrailProperties properties = context.getBean(TicketrailProperties.class);
                    assertThat(properties.addr()).containsExactly(RAIL.address(), RAIL.address());
                    assertThat(properties.followHints()).isFalse();
                    assertThat(properties.tokenFile()).isEqualTo("none");
                    assertThat(properties.tls().ca()).isEqualTo("none");
                    assertThat(context.getBean(TicketrailClient.class).namespace()).isEqualTo("shop");
                    context.getBean(TicketrailClient.class).ping(Servers.PATIENCE);
                });
    }

    @Test
    void anEmptyFollowHintsIsUnsetAndAWrongOneFailsTheStart() {
        application().withPropertyValues("ticketrail.follow-hints=")
                .run(context -> assertThat(context.getBean(TicketrailProperties.class).followHints()).isTrue());
        application().withPropertyValues("ticketrail.follow-hints=never")
                .run(context -> assertThat(context).getFailure().hasStackTraceContaining("ticketrail.follow-hints"));
    }

    @Test
    void aWrongPropertyFailsTheStart(@TempDir Path folder) {
        String absent = folder.resolve("absent").toString();
        Map<List<String>, String> wrong = Map.of(
                List.of("ticketrail.token=secret\nword"), "token",
                List.of("ticketrail.token-file=" + absent), absent,
                List.of("ticketrail.tls.ca=" + absent), absent,
                List.of("ticketrail.tls.cert=" + absent, "ticketrail.tls.key=" + absent), absent,
                List.of("ticketrail.tls.cert=" + absent), "ticketrail.tls.key",
                List.of("ticketrail.token="), "ticketrail.token, but it is empty",
                List.of("ticketrail.tls.ca="), "ticketrail.tls.ca, but it is empty",
                List.of("ticketrail.namespace="), "a namespace, but it is empty",
                List.of("ticketrail.addr="), "an address, but it is empty",
                List.of("ticketrail.timeout=6m"), "a timeout");
        wrong.forEach((properties, text) -> application().withPropertyValues(properties.toArray(String[]::new)).run(context ->
                assertThat(context).getFailure().hasMessageContainingAll("expected", text).hasMessageNotContaining("secret")));
    }

    @Test
    void editorsKnowTheProperties() throws Exception {
        String metadata =
                new ClassPathResource("META-INF/spring-configuration-metadata.json").getContentAsString(StandardCharsets.UTF_8);
        List<String> names = new ObjectMapper().readTree(metadata).get("properties").valueStream()
                .filter(property -> property.has("description"))
                .map(property -> property.get("name").asText())
                .toList();
        assertThat(names).hasSize(20)
                .contains("ticketrail.addr", "ticketrail.tls.ca", "ticketrail.sagas.create-table", "ticketrail.workers.max-overdue");
    }

    @Test
    void theApplicationsJackson3IsUsed() {
        usesSnakeCase("jackson-3", application()
                .withConfiguration(AutoConfigurations.of(JacksonAutoConfiguration.class))
                .withPropertyValues("spring.jackson.property-naming-strategy=SNAKE_CASE"));
    }

    @Test
    void theApplicationsJackson2IsUsed() {
        ObjectMapper mapper = new ObjectMapper().setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE);
        usesSnakeCase("jackson-2", application().withBean(ObjectMapper.class, () -> mapper));
    }

    private static void usesSnakeCase(String queue, ApplicationContextRunner application) {
        application.withPropertyValues("queue=" + queue).withBean(Kitchen.class).run(context -> {
            Map<String, Integer> items = new LinkedHashMap<>();
            items.put("tea", 1);
            items.put("cake", 2);
            Order order = new Order("bay", items);
            TicketrailClient client = context.getBean(TicketrailClient.class);
            client.queue(queue).send(order);
            client.queue(queue + ".raw").send(order);
            eventually().untilAsserted(() -> assertThat(context.getBean(Kitchen.class).orders).containsExactly(order));
            assertThat(RAIL.rail("msg", "receive", queue + ".raw")).contains("\"table_name\":\"bay\"", "{\"tea\":1,\"cake\":2}");
        });
    }

    @Test
    void theApplicationsOpenTelemetryIsUsed() {
        // It is not registered, so it is not the global one.
        OpenTelemetryExtension otel = OpenTelemetryExtension.create();
        application().withPropertyValues("queue=traced").withBean(Kitchen.class)
                .withBean(OpenTelemetry.class, otel::getOpenTelemetry)
                .run(context -> {
                    Span checkout = otel.getOpenTelemetry().getTracer("shop").spanBuilder("checkout").startSpan();
                    try (Scope _ = checkout.makeCurrent()) {
                        context.getBean(TicketrailClient.class).queue("traced").send(new Order("bay", Map.of()));
                    }
                    eventually().untilAsserted(() -> assertThat(otel.getSpans()).anySatisfy(span -> {
                        assertThat(span.getName()).isEqualTo("process traced");
                        assertThat(span.getTraceId()).isEqualTo(checkout.getSpanContext().getTraceId());
                    }));
                });
    }

    @Test
    void aClusterThatIsDownIsDown() {
        TestServer own = TestServer.start();
        try (own) {
            application().withPropertyValues("ticketrail.addr=" + own.address())
                    .run(context -> {
                        eventually().until(() -> health(context, "ticketrail").getStatus().equals(Status.UP));
                        own.close();
                        Health down = health(context, "ticketrail");
                        assertThat(down.getStatus()).isEqualTo(Status.DOWN);
                        assertThat(down.getDetails()).containsKey("error");
                    });
        }
    }

    @Test
    void aWorkerThatWasRefusedIsDown() {
        application().withPropertyValues("queue=fine").withBean("kitchen", Kitchen.class).run(context ->
                assertThat(health(context, "ticketrailWorkers").getDetails()).isEqualTo(Map.of("kitchen.cook", "running")));
        application().withPropertyValues("queue=not a name").withBean("kitchen", Kitchen.class).run(context -> {
            eventually().until(() -> health(context, "ticketrailWorkers").getStatus().equals(Status.DOWN));
            assertThat(health(context, "ticketrailWorkers").getDetails().get("kitchen.cook")).asString().contains("Refused");
        });
    }

    @Test
    void healthCanBeTurnedOff() {
        for (String name : List.of("ticketrail", "defaults")) {
            application().withPropertyValues("management.health." + name + ".enabled=false")
                    .run(context -> assertThat(context).doesNotHaveBean(HealthIndicator.class));
        }
    }

    @Test
    void aClientOfTheApplicationIsUsed() {
        TicketrailClient own = RAIL.clientBuilder().timeout(Duration.ofSeconds(10)).build();
        application().withBean(TicketrailClient.class, () -> own)
                .run(context -> assertThat(context).getBean(TicketrailClient.class).isSameAs(own));
    }

    private static Health health(ApplicationContext context, String name) {
        return context.getBean(name + "HealthIndicator", HealthIndicator.class).health();
    }
}
