package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.application;
import static io.github.ticketrail.spring.Servers.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.ticketrail.client.Event;
import io.github.ticketrail.client.Hook;
import io.github.ticketrail.client.Inbox;
import io.github.ticketrail.client.Outgoing;
import io.github.ticketrail.client.RefusedException;
import io.github.ticketrail.client.StartOptions;
import io.github.ticketrail.client.Task;
import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.client.TicketrailClient;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.AttributeKey;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.sdk.metrics.data.PointData;
import io.opentelemetry.sdk.testing.junit5.OpenTelemetryExtension;
import io.opentelemetry.sdk.trace.data.SpanData;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.slf4j.MDC;
import org.springframework.context.ApplicationContext;
import org.springframework.core.Ordered;

/** Hook beans, and the metrics and spans that hooks make. */
class HooksTest {
    static class Bar {
        final List<String> tenants = new CopyOnWriteArrayList<>();

        @TicketrailListener("${queue}")
        void pour(String drink, Task task) {
            tenants.add(task.headers().getOrDefault("tenant", ""));
            if (drink.equals("gin")) {
                throw TaskException.permanent("SOLD_OUT", drink);
            }
        }
    }

    record Tenant(String name, int getOrder) implements Hook, Ordered {
        @Override
        public void send(Outgoing outgoing, Runnable next) {
            outgoing.header("tenant", name);
            next.run();
        }
    }

    /** A batch of which one message fails, and a refused call. */
    private static void order(ApplicationContext context, String queue) {
        TicketrailClient client = context.getBean(TicketrailClient.class);
        client.queue(queue).sendMany(List.of("tea", "gin"));
        assertThatThrownBy(() -> client.topic("nowhere").publish(Event.of("placed", "tea"))).isInstanceOf(RefusedException.class);
    }

    @Test
    void hookBeansRunInTheirOrder() {
        application().withPropertyValues("queue=hooked").withBean(Bar.class)
                .withBean("inner", Tenant.class, () -> new Tenant("inner", 2))
                .withBean("outer", Tenant.class, () -> new Tenant("outer", 1))
                .run(context -> {
                    order(context, "hooked");
                    eventually().untilAsserted(() -> assertThat(context.getBean(Bar.class).tenants).containsExactly("inner", "inner"));
                });
    }

    static class Logging {
        final List<Map<String, String>> seen = new CopyOnWriteArrayList<>();

        @SagaStep("logged.step")
        @TicketrailListener("logged")
        void on() {
            seen.add(MDC.getCopyOfContextMap());
        }
    }

    @Test
    void theIdsOfAMessageAreInTheMdc() {
        Servers.RAIL.apply("sagas: { logged: { deadline: 15m, steps: [{ name: a, queue: logged.step }] } }");
        application().withBean(Inbox.class, Inbox::memory).withBean(Logging.class).run(context -> {
            List<Map<String, String>> seen = context.getBean(Logging.class).seen;
            String id = Servers.RAIL.client().queue("logged").send("a").id();
            eventually().untilAsserted(() -> assertThat(seen).containsExactly(Map.of("message_id", id)));
            String trace = "a1".repeat(16);
            Servers.RAIL.client().saga("logged")
                    .start("l-1", "a", StartOptions.create().header("traceparent", "00-" + trace + "-00f067aa0ba902b7-01"));
            eventually().until(() -> seen.size() == 2);
            assertThat(seen.get(1)).containsKey("message_id").containsEntry("saga_id", "l-1").containsEntry("trace_id", trace);
        });
    }

    @Test
    void micrometerTimesSendsAndHandlers() {
        MeterRegistry meters = new SimpleMeterRegistry();
        application().withPropertyValues("queue=timed").withBean(Bar.class).withBean(MeterRegistry.class, () -> meters).run(context -> {
            order(context, "timed");
            assertThat(meters.get("ticketrail.client.sent.messages")
                    .tags("operation", "send", "destination", "timed", "via", "direct", "error", "none").counter().count()).isEqualTo(2);
            assertThat(meters.get("ticketrail.client.send").tags("error", "TOPIC_NOT_FOUND").timer().count()).isOne();
            for (String error : List.of("none", "SOLD_OUT")) {
                eventually().ignoreExceptions().until(
                        () -> meters.get("ticketrail.client.process").tags("queue", "timed", "error", error).timer().count() == 1);
            }
        });
    }

    @Test
    void openTelemetryGetsMessagingSpansAndMetrics() {
        OpenTelemetryExtension otel = OpenTelemetryExtension.create();
        application().withPropertyValues("queue=spans").withBean(Bar.class).withBean(OpenTelemetry.class, otel::getOpenTelemetry)
                .run(context -> {
                    order(context, "spans");
                    eventually().until(() -> otel.getSpans().size() == 4);
                    // Closing the context shuts OpenTelemetry down.
                    assertSpans(otel);
                    assertMetrics(otel);
                });
    }

    private static void assertSpans(OpenTelemetryExtension otel) {
        SpanData send = spans(otel, "send spans").get(0);
        assertThat(send.getKind()).isEqualTo(SpanKind.PRODUCER);
        assertThat(spans(otel, "process spans"))
                .allMatch(span -> span.getKind() == SpanKind.CONSUMER && span.getParentSpanId().equals(send.getSpanId()))
                .map(span -> span.getStatus().getStatusCode()).containsExactlyInAnyOrder(StatusCode.UNSET, StatusCode.ERROR);
        assertThat(spans(otel, "publish nowhere").get(0).getStatus().getDescription()).isEqualTo("TOPIC_NOT_FOUND");
    }

    private static void assertMetrics(OpenTelemetryExtension otel) {
        assertThat(otel.getMetrics().stream()
                .flatMap(metric -> metric.getData().getPoints().stream().map(point -> metric.getName() + " " + labels(point))))
                .containsExactlyInAnyOrder(
                        "messaging.client.sent.messages ticketrail send send spans null",
                        "messaging.client.sent.messages ticketrail send publish nowhere TOPIC_NOT_FOUND",
                        "messaging.client.operation.duration ticketrail send send spans null",
                        "messaging.client.operation.duration ticketrail send publish nowhere TOPIC_NOT_FOUND",
                        "messaging.client.consumed.messages ticketrail process process spans null",
                        "messaging.process.duration ticketrail process process spans null",
                        "messaging.process.duration ticketrail process process spans SOLD_OUT");
    }

    private static List<SpanData> spans(OpenTelemetryExtension otel, String name) {
        return otel.getSpans().stream().filter(span -> span.getName().equals(name)).toList();
    }

    private static String labels(PointData point) {
        List<String> names = List.of(
                "messaging.system", "messaging.operation.type", "messaging.operation.name", "messaging.destination.name", "error.type");
        return String.join(" ", names.stream().map(name -> "" + point.getAttributes().get(AttributeKey.stringKey(name))).toList());
    }
}
