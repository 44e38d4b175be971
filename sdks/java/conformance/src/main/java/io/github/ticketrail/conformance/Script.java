package io.github.ticketrail.conformance;

import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.github.ticketrail.client.Call;
import io.github.ticketrail.client.Output;
import io.github.ticketrail.client.Task;
import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.client.TicketrailClient;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import java.io.IOException;
import java.net.ConnectException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.SubmissionPublisher;

/** The handlers: they do what their message says. */
final class Script {
    record Body(String key, List<JsonNode> attempts, @JsonProperty("undo_attempts") List<JsonNode> undoAttempts) {}

    private static final ThreadLocal<String> CUSTOMER = new InheritableThreadLocal<>();

    private final TicketrailClient client;

    Script(TicketrailClient client) {
        this.client = client;
    }

    Object handle(Body body, Task task, Connection db) throws Exception {
        Json.print(began(body, task));
        JsonNode script = pick(body.attempts(), task);
        change(db, body.key(), script);
        return follow(script, body, task, event("ended", body));
    }

    Object participate(Body body, Call call, Connection db) throws Exception {
        ObjectNode began = began(body, call.task())
                .put("undo", call.isUndo())
                .put("step", call.step())
                .put("idempotency_key", call.idempotencyKey())
                .put("forward_key", call.forwardKey())
                .put("in_doubt", call.isInDoubt())
                .put("epoch", call.epoch());
        began.set("own_output", call.ownOutput(JsonNode.class).orElse(null));
        began.set("earlier", call.output("first", JsonNode.class).orElse(null));
        Json.print(began);
        JsonNode script = pick(call.isUndo() ? body.undoAttempts() : body.attempts(), call.task());
        change(db, call.idempotencyKey(), script);
        return follow(script, body, call.task(), event("ended", body).put("undo", call.isUndo()));
    }

    private static void change(Connection db, String key, JsonNode script) throws SQLException {
        if (db != null) {
            try (PreparedStatement insert = db.prepareStatement("INSERT INTO effects (key) VALUES (?)")) {
                insert.setString(1, key);
                insert.executeUpdate();
            }
            if (script.hasNonNull("sql")) {
                try (Statement statement = db.createStatement()) {
                    statement.execute(script.get("sql").asText());
                }
            }
        }
    }

    private static ObjectNode event(String name, Body body) {
        return Json.object().put("event", name).put("key", body.key());
    }

    private static ObjectNode began(Body body, Task task) {
        SpanContext span = Span.current().getSpanContext();
        ObjectNode began = event("began", body).put("receive_count", task.receiveCount());
        task.headers().forEach(began.putObject("headers")::put);
        began.put("inherited", CUSTOMER.get());
        CUSTOMER.set(body.key());
        began.set("progress", task.earlierProgress(JsonNode.class).orElse(null));
        return began.put("trace_id", span.isValid() ? span.getTraceId() : "");
    }

    private static JsonNode pick(List<JsonNode> scripts, Task task) {
        boolean hasScript = scripts != null && !scripts.isEmpty();
        return hasScript ? scripts.get(Math.min(task.receiveCount(), scripts.size()) - 1) : Json.object();
    }

    private Object follow(JsonNode script, Body body, Task task, ObjectNode ended) throws Exception {
        Json.with(script, "direct", queue -> client.queue(queue.asText()).send("direct"));
        Json.with(script, "progress", task::reportProgress);
        if (script.hasNonNull("gate")) {
            await(Path.of(script.get("gate").asText()), script.path("waits").asText("politely"), body);
        }
        Json.print(ended);
        String code = script.path("code").asText();
        String text = script.path("text").asText();
        return switch (script.path("then").asText("return")) {
            case "return" -> {
                Output output = Output.of(Json.value(script, "output"));
                yield script.hasNonNull("commit") ? output.with(Json.commit(script.get("commit"))) : output;
            }
            case "throw" -> throw new IOException(text);
            case "panic" -> throw new AssertionError(text);
            case "retry" -> throw script.hasNonNull("delay_ms")
                    ? TaskException.retry(code, text, Json.millis(script.get("delay_ms")))
                    : TaskException.retry(code, text);
            case "permanent" -> throw TaskException.permanent(code, text);
            case "no_effect" -> throw TaskException.noEffect(code, text);
            case "unavailable" -> throw script.hasNonNull("delay_ms")
                    ? TaskException.unavailable(text, Json.millis(script.get("delay_ms")))
                    : TaskException.unavailable(text);
            case "future" -> CompletableFuture.supplyAsync(() -> {
                throw TaskException.permanent(code, text);
            });
            case "lazy" -> new SubmissionPublisher<String>();
            case "unencodable" -> new Object();
            case "bare_commit" -> Json.commit(script.get("commit"));
            case "returned_error" -> TaskException.permanent(code, text);
            case "wrapped" -> throw new IllegalStateException("the charge failed", TaskException.permanent(code, text));
            case "grouped" -> {
                IOException group = new IOException("the mail failed");
                group.addSuppressed(TaskException.permanent(code, text));
                throw group;
            }
            case "caused" -> throw new IllegalStateException(
                    text, code.equals("outage") ? new ConnectException("Connection refused") : new ArithmeticException("a bug"));
            case "exit" -> {
                System.exit(3);
                yield null;
            }
            default -> throw new IllegalArgumentException("expected a known script, but it is " + script);
        };
    }

    private static void await(Path gate, String waits, Body body) throws InterruptedException {
        while (!Files.exists(gate)) {
            try {
                Thread.sleep(10);
            } catch (InterruptedException told) {
                if (!waits.equals("blocking")) {
                    Json.print(event("told", body));
                }
                if (waits.equals("politely")) {
                    throw told;
                }
            }
        }
    }
}
