package io.github.ticketrail.conformance;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.github.ticketrail.client.Commit;
import io.github.ticketrail.client.Event;
import io.github.ticketrail.client.Message;
import io.github.ticketrail.client.RefusedException;
import io.github.ticketrail.client.StartOptions;
import io.github.ticketrail.client.TicketrailException;
import io.github.ticketrail.client.UnavailableException;
import io.github.ticketrail.client.UnknownOutcomeException;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Context;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/** The values of the driver protocol. */
final class Json {
    static final ObjectMapper MAPPER = new ObjectMapper();

    private Json() {}

    static ObjectNode object() {
        return MAPPER.createObjectNode();
    }

    static synchronized void print(JsonNode line) {
        System.out.writeBytes((line + "\n").getBytes(StandardCharsets.UTF_8));
        System.out.flush();
    }

    static JsonNode value(JsonNode object, String field) {
        return object.hasNonNull(field) ? object.get(field) : null;
    }

    static void with(JsonNode object, String field, Consumer<JsonNode> use) {
        Optional.ofNullable(value(object, field)).ifPresent(use);
    }

    static Duration millis(JsonNode value) {
        return Duration.ofMillis(value.asLong());
    }

    /** With {@code pad}, a short script stands for a large body. */
    private static Object body(JsonNode given) {
        return given.hasNonNull("pad") ? "x".repeat(given.get("pad").asInt()) : given.get("body");
    }

    static Message message(JsonNode given) {
        Message message = Message.of(body(given));
        with(given, "delay_ms", value -> message.delay(millis(value)));
        with(given, "group", value -> message.group(value.asText()));
        with(given, "dedup_id", value -> message.dedupId(value.asText()));
        with(given, "priority", value -> message.priority(value.asInt()));
        with(given, "max_attempts", value -> message.maxAttempts(value.asInt()));
        given.path("headers").properties().forEach(header -> message.header(header.getKey(), header.getValue().asText()));
        return message;
    }

    static Event event(JsonNode given) {
        Event event = Event.of(given.get("type").asText(), body(given));
        with(given, "id", value -> event.id(value.asText()));
        with(given, "aggregate_id", value -> event.aggregateId(value.asText()));
        return event;
    }

    static StartOptions start(JsonNode given) {
        StartOptions options = StartOptions.create();
        given.path("headers").properties().forEach(header -> options.header(header.getKey(), header.getValue().asText()));
        with(given, "priority", value -> options.priority(value.asInt()));
        with(given, "deadline_ms", value -> options.deadline(Instant.ofEpochMilli(value.asLong())));
        return options;
    }

    static DataSource database(JsonNode settings) {
        PGSimpleDataSource database = new PGSimpleDataSource();
        database.setServerNames(new String[] {settings.get("host").asText()});
        database.setPortNumbers(new int[] {settings.get("port").asInt()});
        database.setUser(settings.get("user").asText());
        database.setDatabaseName(settings.get("database").asText());
        database.setSslMode("disable");
        return database;
    }

    /** Makes the command's {@code traceparent} the current span, if it has one. */
    static <T> T traced(JsonNode command, Callable<T> call) throws Exception {
        if (!command.hasNonNull("traceparent")) {
            return call.call();
        }
        String[] parts = command.get("traceparent").asText().split("-", -1);
        SpanContext span = SpanContext.create(parts[1], parts[2], TraceFlags.fromHex(parts[3], 0), TraceState.getDefault());
        return Context.current().with(Span.wrap(span)).wrap(call).call();
    }

    static Commit commit(JsonNode given) {
        Commit commit = Commit.create();
        given.path("enqueue").forEach(part -> commit.enqueue(part.get("queue").asText(), message(part.get("message"))));
        given.path("publish").forEach(part -> commit.publish(part.get("topic").asText(), event(part.get("event"))));
        given.path("start")
                .forEach(part -> commit.start(part.get("definition").asText(), part.get("id").asText(), part.get("input")));
        return commit;
    }

    static ObjectNode error(Throwable error) {
        String kind = error instanceof RefusedException ? "refused"
                : error instanceof UnavailableException ? "unavailable"
                : error instanceof UnknownOutcomeException ? "unknown"
                : "other";
        String reason = error instanceof TicketrailException failed ? failed.reason() : "";
        return object().put("kind", kind).put("reason", reason).put("text", error.toString());
    }
}
