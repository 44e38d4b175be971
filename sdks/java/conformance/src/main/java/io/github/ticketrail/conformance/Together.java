package io.github.ticketrail.conformance;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Supplier;

/** The command {@code together}: calls that are made at the same time, each on a thread of its own. */
final class Together {
    private Together() {}

    static List<JsonNode> run(JsonNode command, Function<JsonNode, Supplier<ObjectNode>> prepare)
            throws InterruptedException, ExecutionException {
        JsonNode calls = command.get("calls");
        CyclicBarrier ready = new CyclicBarrier(Math.max(1, calls.size()));
        List<FutureTask<JsonNode>> tasks = new ArrayList<>();
        for (JsonNode call : calls) {
            int index = tasks.size();
            Supplier<ObjectNode> prepared = prepare.apply(call);
            tasks.add(new FutureTask<>(() -> {
                ready.await();
                JsonNode result = repeat(call, prepared, command.path("times").asInt(1));
                if (!command.hasNonNull("times")) {
                    Json.print(Json.object().put("event", "ended").put("index", index));
                }
                return result;
            }));
        }
        tasks.forEach(task -> new Thread(task).start());
        List<JsonNode> results = new ArrayList<>();
        for (FutureTask<JsonNode> task : tasks) {
            results.add(task.get());
        }
        return results;
    }

    private static JsonNode repeat(JsonNode call, Supplier<ObjectNode> prepared, int times) {
        Thread thread = Thread.currentThread();
        Json.with(call, "cancel_ms",
                after -> CompletableFuture.delayedExecutor(after.asLong(), TimeUnit.MILLISECONDS).execute(thread::interrupt));
        try {
            return Json.object().set("ok", Json.traced(call, () -> {
                ObjectNode reply = null;
                for (int left = times; left > 0; left--) {
                    reply = prepared.get();
                }
                return reply;
            }));
        } catch (Exception error) {
            return thread.isInterrupted() ? Json.object().put("cancelled", true) : Json.object().set("error", Json.error(error));
        }
    }
}
