package io.github.ticketrail.conformance;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.github.ticketrail.client.Cancelled;
import io.github.ticketrail.client.Event;
import io.github.ticketrail.client.Inbox;
import io.github.ticketrail.client.Message;
import io.github.ticketrail.client.Participant;
import io.github.ticketrail.client.PostgresInbox;
import io.github.ticketrail.client.Queue;
import io.github.ticketrail.client.Saga;
import io.github.ticketrail.client.SagaInfo;
import io.github.ticketrail.client.SendResult;
import io.github.ticketrail.client.Sent;
import io.github.ticketrail.client.StartOptions;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.Topic;
import io.github.ticketrail.client.Worker;
import io.github.ticketrail.client.WorkerBuilder;
import io.github.ticketrail.client.internal.Hosting;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.SubmissionPublisher;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** The driver of the conformance suite: see cluster-tests/conformance/DRIVER.md. */
public final class Driver {
    private JsonNode connect;
    private TicketrailClient client;
    private Worker running;
    private volatile String cachedToken = "";

    private Driver() {}

    public static void main(String[] arguments) throws IOException {
        Driver driver = new Driver();
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            try {
                JsonNode command = Json.MAPPER.readTree(line);
                Json.print(Json.object().set("ok", Json.traced(command, () -> driver.obey(command))));
            } catch (Exception error) {
                Json.print(Json.object().set("error", Json.error(error)));
            }
        }
        // An exit would stop the worker gracefully.
        Runtime.getRuntime().halt(0);
    }

    private ObjectNode obey(JsonNode command) throws Exception {
        ObjectNode reply = Json.object();
        String id = command.path("id").asText();
        switch (command.path("do").asText()) {
            case "connect" -> connect(command);
            case "send", "publish", "start" -> reply.setAll(prepare(command).get());
            case "together" -> reply.putArray("results").addAll(Together.run(command, this::prepare));
            case "send_many" -> sendMany(command, reply.putArray("results"));
            case "commit" -> client.commit(Json.commit(command));
            case "signal" -> saga(command).signal(id, command.get("step").asText(), Json.value(command, "output"));
            case "cancel" -> cancelled(reply, saga(command).cancel(id, command.get("reason").asText()));
            case "wait" -> saga(command).await(id, Json.millis(command.get("timeout_ms"))).ifPresent(saga -> ended(reply, saga));
            case "work" -> work(command);
            case "participate" -> participate(command);
            case "state" -> reply.put("state", running.state().name().toLowerCase(Locale.ROOT));
            case "wait_many" -> {
                for (int left = command.get("count").asInt(); left > 0; left--) {
                    Thread waiter = new Thread(() -> saga(command).await(id, Duration.ofMinutes(1)));
                    waiter.setDaemon(true);
                    waiter.start();
                }
            }
            case "send_lossy" -> sendLossy(command, reply.putArray("sent"));
            case "send_from_child" -> sendFromChild(command);
            default -> new Applications(client).obey(command, reply);
        }
        return reply;
    }

    /** Reads a send, a publish or a start once, so that it can be made many times. */
    private Supplier<ObjectNode> prepare(JsonNode command) {
        return switch (command.path("do").asText()) {
            case "send" -> {
                Queue queue = client.queue(command.get("queue").asText());
                Message message = Json.message(command.get("message"));
                yield () -> sent(Json.object(), queue.send(message));
            }
            case "publish" -> {
                Topic topic = client.topic(command.get("topic").asText());
                Event event = Json.event(command.get("event"));
                yield () -> {
                    topic.publish(event);
                    return Json.object();
                };
            }
            case "start" -> {
                Saga saga = saga(command);
                String id = command.path("id").asText();
                StartOptions options = Json.start(command);
                yield () -> Json.object().put("already_started", saga.start(id, command.get("input"), options).isAlreadyStarted());
            }
            default -> throw new IllegalArgumentException("expected send, publish or start, but got " + command);
        };
    }

    private void connect(JsonNode command) {
        List<String> addresses = command.get("addresses").valueStream().map(JsonNode::asText).toList();
        TicketrailClient.Builder builder = TicketrailClient.builder().addresses(addresses);
        Json.with(command, "namespace", value -> builder.namespace(value.asText()));
        Json.with(command, "token", value -> builder.token(value.asText()));
        Json.with(command, "token_function", value -> builder.tokenProvider(request -> askForToken(Path.of(value.asText()))));
        Json.with(command, "token_provider", value -> builder.tokenProvider(request -> {
            if (request.refused().orElse("").equals(cachedToken)) {
                cachedToken = askForToken(Path.of(value.asText()));
            }
            return cachedToken;
        }));
        Json.with(command, "ca_file", value -> builder.caFile(Path.of(value.asText())));
        Json.with(command, "timeout_ms", value -> builder.timeout(Json.millis(value)));
        if (command.path("hooks").asBoolean()) {
            builder.hook(new PrintingHook());
        }
        client = builder.build();
        connect = command;
    }

    private static String askForToken(Path file) {
        Json.print(Json.object().put("event", "token_asked"));
        try {
            String token = Files.readString(file).strip();
            while (token.equals("hang")) {
                LockSupport.parkNanos(Duration.ofMillis(10).toNanos());
                token = Files.readString(file).strip();
            }
            if (token.isEmpty()) {
                throw new IOException("the provider is down");
            }
            return token;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private Saga saga(JsonNode command) {
        return client.saga(command.get("definition").asText());
    }

    private static ObjectNode sent(ObjectNode reply, Sent sent) {
        return reply.put("id", sent.id()).put("duplicate", sent.isDuplicate());
    }

    private static void cancelled(ObjectNode reply, Cancelled cancelled) {
        reply.put("phase", cancelled.phase().name().toLowerCase(Locale.ROOT)).put("never_started", cancelled.isNeverStarted());
    }

    private static void ended(ObjectNode reply, SagaInfo saga) {
        ObjectNode outputs = reply.put("phase", saga.phase().name().toLowerCase(Locale.ROOT)).put("status", saga.status())
                .putObject("outputs");
        saga.steps().forEach(step -> saga.output(step, JsonNode.class).ifPresent(output -> outputs.set(step, output)));
    }

    private void sendMany(JsonNode command, ArrayNode reply) {
        List<Message> messages = command.get("messages").valueStream().map(Json::message).toList();
        List<SendResult> results = List.of();
        for (int left = command.path("times").asInt(1); left > 0; left--) {
            results = client.queue(command.get("queue").asText()).sendMany(messages);
        }
        for (SendResult result : results) {
            ObjectNode item = reply.addObject();
            result.sent().ifPresent(sent -> sent(item, sent));
            result.refusal().ifPresent(refusal -> item.put("reason", refusal.reason()));
        }
    }

    private void sendLossy(JsonNode command, ArrayNode sent) {
        for (Object value : List.of(new CompletableFuture<>(), new SubmissionPublisher<>(), List.of(new CompletableFuture<>()))) {
            try {
                client.queue(command.get("queue").asText()).send(value);
                sent.add(value.toString());
            } catch (IllegalArgumentException refused) {
                // It is left out of the reply.
            }
        }
    }

    private void work(JsonNode command) {
        var queue = client.queue(command.get("queue").asText());
        Script script = new Script(client);
        Worker.Builder worker = command.path("empty").asBoolean() ? queue.worker(byte[].class, (body, task) -> null)
                : command.hasNonNull("postgres")
                        ? queue.workerInTransaction(postgres(command.get("postgres")), Script.Body.class, script::handle)
                        : queue.worker(Script.Body.class, (body, task) -> script.handle(body, task, null));
        Json.with(command, "timeout_ms", value -> worker.timeout(Json.millis(value)));
        start(command, worker);
    }

    private void participate(JsonNode command) {
        Participant participant =
                client.participant(command.hasNonNull("postgres") ? postgres(command.get("postgres")) : Inbox.memory());
        Script script = new Script(client);
        boolean inTransaction = command.path("in_transaction").asBoolean();
        for (JsonNode queue : command.path("steps")) {
            if (inTransaction) {
                participant.stepInTransaction(queue.asText(), Script.Body.class, script::participate);
            } else {
                participant.step(queue.asText(), Script.Body.class, (body, call) -> script.participate(body, call, null));
            }
        }
        for (JsonNode queue : command.path("undos")) {
            if (inTransaction) {
                participant.undoInTransaction(queue.asText(), Script.Body.class, script::participate);
            } else {
                participant.undo(queue.asText(), Script.Body.class, (body, call) -> script.participate(body, call, null));
            }
            Json.with(command, "ask", answer -> participant.ask(queue.asText(), call -> {
                Json.print(Json.object().put("event", "asked").put("forward_key", call.forwardKey()));
                return answer.asBoolean();
            }));
        }
        Json.with(command, "timeout_ms", value -> participant.timeout(Json.millis(value)));
        start(command, participant);
    }

    private static PostgresInbox postgres(JsonNode settings) {
        PostgresInbox inbox = PostgresInbox.of(Json.database(settings));
        inbox.createTable();
        return inbox;
    }

    @SuppressWarnings("FutureReturnValueIgnored") // The action prints the failure.
    private void start(JsonNode command, WorkerBuilder<?> worker) {
        Json.with(command, "concurrency", value -> worker.concurrency(value.asInt()));
        Json.with(command, "lease_ms", value -> worker.lease(Json.millis(value)));
        Json.with(command, "drain_ms", value -> worker.drain(Json.millis(value)));
        Hosting.get().promiseToCloseClient(worker);
        Worker running = worker.stopOnShutdown().start();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> closeAfter(running)));
        this.running = running;
        running.ended().whenComplete((nothing, wrapped) -> running.failure()
                .ifPresent(error -> Json.print(Json.object().put("event", "failed").set("error", Json.error(error)))));
    }

    /** Like an application that is slow to shut down, it outlives its worker, so the suite can see the leases that are kept. */
    private void closeAfter(Worker worker) {
        worker.ended().exceptionally(error -> null).join();
        if (Hosting.get().hasRunningHandlers(worker)) {
            long until = System.nanoTime() + Duration.ofSeconds(20).toNanos();
            while (Hosting.get().hasRunningHandlers(worker) && until - System.nanoTime() > 0) {
                LockSupport.parkNanos(Duration.ofMillis(10).toNanos());
            }
            client.close();
        }
    }

    private void sendFromChild(JsonNode command) throws IOException, InterruptedException {
        ProcessHandle.Info self = ProcessHandle.current().info();
        List<String> line = Stream.concat(self.command().stream(), Stream.of(self.arguments().orElseThrow())).toList();
        Process child = new ProcessBuilder(line).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        try (OutputStream input = child.getOutputStream()) {
            ObjectNode send = command.<ObjectNode>deepCopy().put("do", "send");
            input.write((connect + "\n" + send + "\n").getBytes(StandardCharsets.UTF_8));
        }
        List<String> replies = child.inputReader(StandardCharsets.UTF_8).lines().toList();
        if (child.waitFor() != 0 || replies.size() != 2 || !Json.MAPPER.readTree(replies.get(1)).has("ok")) {
            throw new IllegalStateException("expected the child to send, but it replied " + replies);
        }
    }
}
