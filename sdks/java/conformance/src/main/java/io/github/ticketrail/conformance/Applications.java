package io.github.ticketrail.conformance;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.client.QueueCounts;
import io.github.ticketrail.client.QueuedMessage;
import io.github.ticketrail.client.Schedule;
import io.github.ticketrail.client.ScheduleInfo;
import io.github.ticketrail.client.ScheduleSpec;
import io.github.ticketrail.client.TicketrailClient;
import java.sql.Connection;
import java.sql.Statement;
import java.time.ZoneId;
import java.util.concurrent.Executors;

/** The outbox, and the commands about failures, single messages, queues and schedules. */
record Applications(TicketrailClient client) {
    void obey(JsonNode command, ObjectNode reply) throws Exception {
        switch (command.path("do").asText()) {
            case "install" -> Outbox.install(Json.database(command.get("postgres")));
            case "outbox" -> outbox(command);
            case "failure" -> client.saga(command.get("definition").asText()).get(command.get("id").asText()).failure()
                    .ifPresent(why -> reply.put("step", why.step()).put("code", why.code()).put("text", why.text()));
            case "counts" -> {
                QueueCounts counts = client.queue(command.get("queue").asText()).counts();
                reply.put("ready", counts.ready()).put("delayed", counts.delayed()).put("blocked", counts.blocked())
                        .put("leased", counts.leased());
            }
            case "result" -> message(command).await(Json.millis(command.get("timeout_ms"))).ifPresent(result ->
                    result.failure().ifPresentOrElse(
                            why -> reply.put("code", why.code()).put("text", why.text()),
                            () -> reply.set("output", result.output(JsonNode.class).orElse(null))));
            case "cancel_message" -> reply.put("cancelled", message(command).cancel());
            case "reschedule" -> message(command).reschedule(Json.millis(command.get("delay_ms")));
            case "schedule" -> schedule(command, reply);
            default -> throw new IllegalArgumentException("expected a known command, but it is " + command);
        }
    }

    /** Closing the connection rolls back after an error. */
    private void outbox(JsonNode command) throws Exception {
        String end = command.get("end").asText();
        try (Connection db = Json.database(command.get("postgres")).getConnection()) {
            db.setAutoCommit(false);
            Outbox outbox = client.outbox(db);
            if (end.equals("closed")) {
                // This commits. After commit() alone, JDBC has begun the next transaction.
                db.setAutoCommit(true);
            } else if (end.equals("raw_rollback")) {
                try (Statement statement = db.createStatement()) {
                    statement.execute("ROLLBACK");
                }
            }
            for (JsonNode call : command.get("calls")) {
                Json.traced(call, Executors.callable(() -> write(outbox, call)));
            }
            if (end.equals("commit")) {
                db.commit();
            } else if (end.endsWith("rollback")) {
                db.rollback();
            }
        }
    }

    private static void write(Outbox outbox, JsonNode call) {
        Outbox.Saga saga = outbox.saga(call.path("definition").asText());
        String id = call.path("id").asText();
        switch (call.path("do").asText()) {
            case "send" -> outbox.queue(call.get("queue").asText()).send(Json.message(call.get("message")));
            case "publish" -> outbox.topic(call.get("topic").asText()).publish(Json.event(call.get("event")));
            case "start" -> saga.start(id, call.get("input"), Json.start(call));
            case "signal" -> saga.signal(id, call.get("step").asText(), Json.value(call, "output"));
            case "cancel" -> saga.cancel(id, call.get("reason").asText());
            default -> throw new IllegalArgumentException("expected a call that the outbox takes, but it is " + call);
        }
    }

    private QueuedMessage message(JsonNode command) {
        return command.hasNonNull("id") ? client.message(command.get("id").asText())
                : client.queue(command.get("queue").asText()).messageWithDedupId(command.get("dedup_id").asText());
    }

    private void schedule(JsonNode command, ObjectNode reply) {
        Schedule schedule = client.schedule(command.get("name").asText());
        switch (command.get("verb").asText()) {
            case "put" -> schedule.put(
                    ScheduleSpec.send(command.get("expression").asText(), command.get("queue").asText(), command.get("body"))
                            .timeZone(ZoneId.of(command.get("time_zone").asText())));
            case "get" -> {
                ScheduleInfo info = schedule.get();
                reply.put("expression", info.expression()).put("paused", info.isPaused());
            }
            case "list" -> {
                ArrayNode names = reply.putArray("names");
                client.schedules().forEach(info -> names.add(info.name()));
            }
            case "pause" -> schedule.pause("");
            case "resume" -> schedule.resume();
            case "trigger" -> schedule.trigger();
            case "delete" -> schedule.delete();
            default -> throw new IllegalArgumentException("expected a verb of schedules, but it is " + command);
        }
    }
}
