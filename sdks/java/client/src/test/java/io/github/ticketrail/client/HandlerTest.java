package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.google.protobuf.ByteString;
import io.github.ticketrail.client.testing.Outcome;
import io.github.ticketrail.client.testing.TestTask;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.NewMessage;
import io.opentelemetry.api.trace.Span;
import java.io.IOException;
import java.lang.reflect.Type;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.BiFunction;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class HandlerTest {
    record Order(String item, Optional<LocalDate> due, Instant placed) {}

    private static final Order ORDER = new Order("kettle", Optional.of(LocalDate.of(2027, 1, 2)), Instant.EPOCH);

    private static Outcome throwing(Throwable error) {
        return TestTask.of("a").run(String.class, (body, task) -> {
            if (error instanceof Error fatal) {
                throw fatal;
            }
            throw (Exception) error;
        });
    }

    private static TestTask raw(String body) {
        return TestTask.of(body.getBytes(StandardCharsets.UTF_8));
    }

    @Test
    void recordsAndTimesAreReadableJson() {
        Outcome outcome = TestTask.of(ORDER).run(Order.class, (order, task) -> order);
        assertEquals(Optional.of(ORDER), outcome.output(Order.class));
        assertEquals(
                Optional.of("{\"item\":\"kettle\",\"due\":\"2027-01-02\",\"placed\":\"1970-01-01T00:00:00Z\"}"),
                outcome.output(String.class));
    }

    @Test
    void equalMapsHaveEqualBytes() {
        Map<String, Integer> roomy = new HashMap<>(1_024);
        roomy.putAll(Map.of("b", 2, "q", 3, "a", 1));
        for (Map<String, Integer> map : List.of(roomy, new HashMap<>(roomy), Map.copyOf(roomy))) {
            assertEquals("{\"a\":1,\"b\":2,\"q\":3}", new Bodies(null).encode(map).toStringUtf8());
        }
    }

    @Test
    void aGenericBodyKeepsItsTypeArguments() {
        ByteString json = new Bodies(null).encode(List.of(ORDER));
        assertEquals(List.of(ORDER), new Bodies(null).decode(json, "", new TypeRef<List<Order>>() {}));
    }

    @Test
    void aStringIsAJsonStringOrTheTextItself() {
        BiFunction<String, String, String> read =
                (body, type) -> new Bodies(null).decode(ByteString.copyFromUtf8(body), type, TypeRef.of(String.class));
        assertEquals("tea\n", read.apply("\"tea\\n\"", "application/json"));
        assertEquals("espresso", read.apply("espresso", ""));
        assertEquals("17", read.apply("17", "application/json"));
        assertEquals("\"a\" or \"b\"", read.apply("\"a\" or \"b\"", ""));
        assertEquals("\"tea\"", read.apply("\"tea\"", "text/plain"));
    }

    @Test
    void aStringPassesThroughACodecThatWrapsItsValues() {
        JsonCodec plain = JacksonCodec.create();
        Bodies wrapping = new Bodies(new JsonCodec() {
            @Override
            public byte[] encode(Object value) throws Exception {
                return plain.encode(List.of(value));
            }

            @Override
            public Object decode(byte[] json, Type type) throws Exception {
                return plain.decode(Arrays.copyOfRange(json, 1, json.length - 1), type);
            }
        });
        assertEquals("[\"tea\"]", wrapping.encode("tea").toStringUtf8());
        assertEquals(Optional.of("tea"), wrapping.output(wrapping.encode("tea"), TypeRef.of(String.class)));
        assertEquals("12 cups", new Bodies(plain).decode(ByteString.copyFromUtf8("12 cups"), "", TypeRef.of(String.class)));
    }

    @Test
    void aBodyThatCannotBeDecodedIsPermanent() {
        for (String body : List.of("", "null", "{", "[1]", "{} {}")) {
            Outcome outcome = raw(body).run(Order.class, (order, task) -> null);
            assertEquals(List.of(Outcome.Verdict.PERMANENT, "DECODE"), List.of(outcome.verdict(), outcome.code()), body);
        }
        assertEquals("DECODE", TestTask.of(new byte[] {(byte) 0xFF}).run(String.class, (text, task) -> null).code());
        assertEquals(
                Outcome.Verdict.ACK, raw("{\"item\": \"a\", \"newer\": 1}").run(Order.class, (order, task) -> null).verdict());
    }

    @Test
    void whatAHandlerThrowsIsItsVerdict() {
        assertEquals("RETRY IOException disk", throwing(new IOException("disk")).toString());
        assertEquals("RETRY StackOverflowError java.lang.StackOverflowError", throwing(new StackOverflowError()).toString());
        assertEquals("PERMANENT NO no", throwing(new CompletionException(TaskException.permanent("NO", "no"))).toString());
        assertEquals(Outcome.Verdict.NO_EFFECT, throwing(TaskException.noEffect("NO", "no")).verdict());
        assertEquals(Outcome.Verdict.UNAVAILABLE, throwing(TaskException.unavailable("down")).verdict());
        assertEquals(Optional.of(Duration.ofDays(366)), throwing(TaskException.retry("A", "b", Duration.ofDays(999))).delay());
    }

    @Test
    void workThatIsLeftInAResultIsFinished() {
        Handler<String> later = (body, task) -> Output.of(CompletableFuture.completedStage(Stream.of(1, 2)));
        assertEquals(Optional.of("[1,2]"), TestTask.of("a").run(String.class, later).output(String.class));
        Handler<String> declined = (body, task) -> CompletableFuture.failedStage(TaskException.permanent("NO", "no"));
        assertEquals("PERMANENT NO no", TestTask.of("a").run(String.class, declined).toString());
        record Receipt(CompletableFuture<String> charge) {}
        CompletableFuture<String> open = new CompletableFuture<>();
        for (Object never : List.of((Runnable) () -> {}, Map.of("charge", Optional.of(open)), new Receipt(open))) {
            assertEquals("OUTPUT", TestTask.of("a").run(String.class, (body, task) -> never).code(), never.toString());
        }
    }

    @Test
    void workAndCommitsAreRefusedAtAnyDepth() {
        Bodies lenient = new Bodies(JacksonCodec.of(new ObjectMapper().disable(SerializationFeature.FAIL_ON_EMPTY_BEANS)));
        for (Object hidden : List.of(
                new CompletableFuture<String>(), Commit.create(), Output.of(1), Message.of(1), Event.of("placed", 1))) {
            Object deep = Stream.iterate(hidden, inner -> List.of(inner)).skip(20).findFirst().orElseThrow();
            assertThrows(IllegalArgumentException.class, () -> lenient.encode(deep), hidden.toString());
            assertEquals("OUTPUT", TestTask.of("a").run(String.class, (body, task) -> deep).code(), hidden.toString());
        }
    }

    @Test
    void aJobWithANameIsData() {
        record Mail(String to) implements Callable<String> {
            @Override
            public String call() {
                return "sent to " + to;
            }
        }
        assertEquals(Optional.of("sent to ann"),
                TestTask.of(new Mail("ann")).run(Mail.class, (mail, task) -> mail.call()).output(String.class));
        Runnable nameless = new Runnable() {
            @Override
            public void run() {}
        };
        String why = assertThrows(IllegalArgumentException.class, () -> new Bodies(null).encode(nameless)).getMessage();
        assertTrue(why.contains("expected data"), why);
    }

    @Test
    void anErrorAsTheOutputOfACommitIsThrown() {
        Output both = Output.of(TaskException.permanent("NO", "no")).with(Commit.create().enqueue("mail", "m"));
        assertEquals("PERMANENT NO no", TestTask.of("a").run(String.class, (body, task) -> both).toString());
    }

    @Test
    void aFractionIsNotCutOff() {
        assertEquals("DECODE", raw("19.99").run(BigInteger.class, (cents, task) -> cents).code());
        assertEquals(Optional.of(5), raw("5.0").run(BigInteger.class, (cents, task) -> cents).output(Integer.class));
        assertEquals(Optional.of(5), raw("5.0").run(Integer.class, (cents, task) -> cents).output(Integer.class));
        assertEquals("DECODE", raw("19.99").run(Integer.class, (cents, task) -> cents).code());
        assertEquals("DECODE", raw("[19.99]").run(long[].class, (cents, task) -> cents).code());
    }

    @Test
    void aTextIsCutBetweenCharacters() {
        Outcome outcome = throwing(TaskException.retry("ä".repeat(200), "a" + "🧀".repeat(200)));
        assertEquals("ä".repeat(128), outcome.code());
        assertEquals("a" + "🧀".repeat(127), outcome.text());
    }

    @Test
    void aLargeOutputIsPermanentExceptInASaga() {
        Handler<String> large = (body, task) -> new byte[(64 << 10) + 1];
        assertEquals(Outcome.Verdict.PERMANENT, TestTask.of("a").run(String.class, large).verdict());
        Outcome step = TestTask.of("a").step("order", "o-1", "pay").run(String.class, large);
        assertEquals(List.of(Outcome.Verdict.RETRY, "OUTPUT"), List.of(step.verdict(), step.code()));
        assertEquals(Outcome.Verdict.ACK, TestTask.of("a").run(String.class, (body, task) -> new byte[64 << 10]).verdict());
    }

    @Test
    void aCommitGoesWithTheAck() {
        Commit commit = Commit.create()
                .enqueue("mail", Message.of(ORDER).priority(1))
                .publish("events", Event.of("placed", "e"))
                .start("order", "o-1", 7)
                .signal("order", "o-0", "paid", null);
        Outcome outcome = TestTask.of("a").run(String.class, (body, task) -> Output.of(3).with(commit));
        assertEquals(Optional.of(3), outcome.output(Integer.class));
        assertEquals(List.of(ORDER), outcome.enqueued("mail", Order.class));
        assertEquals(List.of("e"), outcome.published("events", String.class));
        assertEquals(Map.of("o-1", 7), outcome.started("order", Integer.class));
        assertEquals(List.of("paid"), outcome.signalled("order", "o-0"));
        assertEquals(
                "COMMIT", TestTask.of("a").run(String.class, (body, task) -> Commit.create().enqueue("q", new Object())).code());
    }

    private static NewMessage sentBy(Task task, Message message) {
        Verdict verdict = task.wire.hooks.handle(task, same -> Verdict.returned(Commit.create().enqueue("q", message), task));
        return verdict.commit().getEnqueue(0).getMessage();
    }

    @Test
    void aHandlerContinuesTheTraceOfItsMessage() {
        String parent = "00-" + "a1".repeat(16) + "-00f067aa0ba902b7-01";
        var message = io.github.ticketrail.v1.Message.newBuilder().putHeaders("traceparent", parent);
        Wire wire = new Wire("default", new Bodies(null), Tracing.global());
        Task task = new Task(Delivery.newBuilder().setMessage(message).build(), new Cancellation(), wire);
        NewMessage next = sentBy(task, Message.of("b"));
        assertEquals(Map.of("traceparent", parent), next.getHeadersMap());
        NewMessage own = sentBy(task, Message.of("b").header("traceparent", "own"));
        assertEquals(Map.of("traceparent", "own"), own.getHeadersMap());
        assertFalse(Span.current().getSpanContext().isValid());
    }
}
