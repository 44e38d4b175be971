package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.PATIENCE;
import static io.github.ticketrail.spring.Servers.RAIL;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.annotation.JsonFilter;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.ser.impl.SimpleBeanPropertyFilter;
import com.fasterxml.jackson.databind.ser.impl.SimpleFilterProvider;
import io.github.ticketrail.client.Commit;
import io.github.ticketrail.client.Event;
import io.github.ticketrail.client.Inbox;
import io.github.ticketrail.client.JsonCodec;
import io.github.ticketrail.client.MessageResult;
import io.github.ticketrail.client.SagaInfo;
import io.github.ticketrail.client.StepHandler;
import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.testing.Outcome;
import io.github.ticketrail.client.testing.TestTask;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Duration;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.Collections;
import java.util.Currency;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiFunction;
import java.util.function.Function;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.springframework.beans.factory.support.StaticListableBeanFactory;
import org.springframework.boot.jackson.autoconfigure.JacksonAutoConfiguration;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import tools.jackson.databind.json.JsonMapper;

/** One table of round trips, through each codec and each place where a payload is read or written. */
class ValuesTest {
    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "type")
    @JsonSubTypes(@JsonSubTypes.Type(value = Refund.class, name = "refund"))
    sealed interface Payment {}

    record Refund(long cents, BigDecimal net, Object note) implements Payment {}

    static class Money {
        public long cents;
    }

    static class Line {
        @JsonUnwrapped
        public Money money;
    }

    static class Invoice {
        long cents = 5_990;
    }

    /** Jackson 2 takes any annotation for a sign that no properties are meant. */
    @JsonIgnoreProperties(ignoreUnknown = true)
    static class AnnotatedInvoice extends Invoice {}

    record Meeting(@JsonFormat(with = JsonFormat.Feature.WRITE_DATES_WITH_ZONE_ID) ZonedDateTime at) {}

    record Count(int count) {}

    record Level(byte level) {}

    @JsonIgnoreProperties("cents")
    static class Ignoring extends Invoice {}

    @JsonIgnoreProperties("cache_key")
    static class Renamed {
        @JsonProperty("cache_key")
        String key = "k";
    }

    @JsonIgnoreProperties(ignoreUnknown = true)
    record Login(@JsonProperty(access = JsonProperty.Access.WRITE_ONLY) String password) {}

    @JsonIgnoreProperties(ignoreUnknown = true)
    static class Hidden {
        private final String id = "o-1";

        @JsonIgnore
        public String getId() {
            return id;
        }
    }

    static class ValidInvoice {
        private final long id = 17;

        @JsonIgnore
        public boolean isValid() {
            return id > 0;
        }
    }

    static class Extras {
        private final Map<String, ?> more;

        Extras(Map<String, ?> more) {
            this.more = more;
        }

        @JsonAnyGetter
        public Map<String, ?> getMore() {
            return more;
        }
    }

    static class Payments {
        @JsonAnyGetter
        @JsonInclude(content = JsonInclude.Include.NON_NULL)
        final Map<String, Payment> all = new HashMap<>();
    }

    @JsonFilter("public")
    static class Filtered extends Extras {
        Filtered(Map<String, ?> more) {
            super(more);
        }
    }

    @Test
    void anAnyGetterPassesItsFilter() throws Exception {
        ObjectMapper two = new ObjectMapper().setFilterProvider(new SimpleFilterProvider()
                .addFilter("public", SimpleBeanPropertyFilter.filterOutAllExcept("b", "q")));
        JsonMapper three = JsonMapper.builder().filterProvider(new tools.jackson.databind.ser.std.SimpleFilterProvider()
                .addFilter("public", tools.jackson.databind.ser.std.SimpleBeanPropertyFilter.filterOutAllExcept("b", "q"))).build();
        for (Object mapper : List.of(two, three)) {
            JsonCodec codec = Mappers.codec(new StaticListableBeanFactory(Map.of("mapper", mapper)));
            assertThat(codec.encode(new Filtered(new HashMap<>(Map.of("b", 2, "q", 3, "pin", 4))))).asString()
                    .isEqualTo("{\"b\":2,\"q\":3}");
        }
    }

    abstract static class WithoutCents {
        @JsonIgnore
        long cents;
    }

    @Test
    void aMixInMayIgnoreAllFields() throws Exception {
        ObjectMapper two = new ObjectMapper().addMixIn(Invoice.class, WithoutCents.class).disable(SerializationFeature.FAIL_ON_EMPTY_BEANS);
        for (Object mapper : List.of(two, JsonMapper.builder().addMixIn(Invoice.class, WithoutCents.class).build())) {
            JsonCodec codec = Mappers.codec(new StaticListableBeanFactory(Map.of("mapper", mapper)));
            assertThat(codec.encode(new Invoice())).asString().isEqualTo("{}");
        }
    }

    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    abstract static class Table {
        private final String echo = "values." + getClass().getSimpleName();
        private final AtomicReference<Object> progress = new AtomicReference<>();
        private TicketrailClient client;

        abstract TicketrailClient.Builder withCodec(TicketrailClient.Builder client);

        @BeforeAll
        void start() {
            RAIL.apply("""
                    queues: { ECHO: { outcome_retention: 1h }, ECHO.progress: { outcome_retention: 1h } }
                    sagas: { ECHO: { deadline: 15m, steps: [{ name: echo, queue: ECHO.step }] } }""".replace("ECHO", echo));
            client = withCodec(RAIL.clientBuilder()).build();
            client.queue(echo).worker(byte[].class, (body, task) -> body).also(echo + ".step").start();
            client.queue(echo + ".progress").worker(byte[].class, (body, task) -> {
                if (task.receiveCount() > 1) {
                    return task.earlierProgress(byte[].class).orElseThrow();
                }
                try {
                    task.reportProgress(progress.get());
                } catch (IllegalArgumentException refused) {
                    throw TaskException.permanent("REFUSED", refused.getMessage());
                }
                throw TaskException.retry("AGAIN", "", Duration.ofMillis(1));
            }).start();
        }

        @AfterAll
        void stop() {
            client.close();
        }

        private MessageResult result(String queue, Object body) {
            return client.message(client.queue(queue).send(body).id()).await(PATIENCE).orElseThrow();
        }

        private SagaInfo saga(Object input) {
            String id = UUID.randomUUID().toString();
            client.saga(echo).start(id, input);
            return client.saga(echo).await(id, PATIENCE).orElseThrow();
        }

        private static Outcome acked(Outcome outcome) {
            if (outcome.verdict() != Outcome.Verdict.ACK) {
                throw new IllegalArgumentException(outcome.toString());
            }
            return outcome;
        }

        private Outcome returning(Object value) {
            return acked(TestTask.of("").run(client.queue("q").worker(String.class, (body, task) -> value)));
        }

        private <T> Object seenByStep(TestTask task, Class<T> input, StepHandler<T> look) {
            AtomicReference<Object> seen = new AtomicReference<>();
            acked(task.run(client.participant(Inbox.memory()).step("q", input, (value, call) -> {
                seen.set(look.handle(value, call));
                return null;
            })));
            return seen.get();
        }

        private Map<String, BiFunction<byte[], Class<?>, Object>> readers() {
            Function<Object, TestTask> step = input -> TestTask.of(input).step("order", "o-1", "pay");
            return Map.of(
                    "body", (json, type) -> {
                        AtomicReference<Object> seen = new AtomicReference<>();
                        acked(TestTask.of(json).run(client.queue("q").worker(type, (body, task) -> seen.getAndSet(body))));
                        return seen.get();
                    },
                    "input", (json, type) -> seenByStep(step.apply(json), type, (input, call) -> input),
                    "item", (json, type) -> seenByStep(TestTask.of(json).step("order", "o-1", "pay[0]"), type, (item, call) -> item),
                    "earlier output", (json, type) ->
                            seenByStep(step.apply("").output("a", json), String.class, (input, call) -> call.output("a", type).get()),
                    "progress", (json, type) -> seenByStep(
                            step.apply("").earlierProgress(json), String.class, (input, call) -> call.task().earlierProgress(type).get()),
                    "result", (json, type) -> result(echo, json).output(type).orElseThrow(),
                    "saga's output", (json, type) -> saga(json).output("echo", type).orElseThrow());
        }

        private Map<String, Function<Object, byte[]>> writers() {
            return Map.of(
                    "body", value -> result(echo, value).output(byte[].class).orElseThrow(),
                    "input", value -> saga(value).output("echo", byte[].class).orElseThrow(),
                    "output", value -> returning(value).output(byte[].class).orElseThrow(),
                    "commit", value -> returning(Commit.create().enqueue("q", value)).enqueued("q", byte[].class).get(0),
                    "event", value -> returning(Commit.create().publish("t", Event.of("e", value))).published("t", byte[].class).get(0),
                    "progress", value -> {
                        progress.set(value);
                        return result(echo + ".progress", "").output(byte[].class).orElseThrow();
                    });
        }

        /** The texts have apostrophes for quotes. */
        private static byte[] bytes(String json) {
            return json.replace('\'', '"').getBytes(UTF_8);
        }

        private void reads(String json, Class<?> type, Object value) {
            readers().forEach((place, read) ->
                    assertThat(read.apply(bytes(json), type)).as(place).isEqualTo(value).hasToString(value.toString()));
        }

        private void writes(Object value, String json) {
            writers().forEach((place, write) ->
                    assertThat(new String(write.apply(value), UTF_8).replace('"', '\'')).as(place).isEqualTo(json));
        }

        private void roundTrip(String json, Class<?> type, Object value) {
            reads(json, type, value);
            writes(value, json);
        }

        private void refusesToRead(String json, Class<?> type) {
            readers().forEach((place, read) -> assertThatThrownBy(() -> read.apply(bytes(json), type), "%s as %s, %s", json, type, place)
                    .hasMessageContaining("expected a whole number"));
        }

        @Test
        void anIntegerBeyond2To53StaysExact() {
            roundTrip("9007199254740993", Long.class, 9_007_199_254_740_993L);
            roundTrip("[9007199254740993,123456789012345678901234567890]", Object.class,
                    List.of(9_007_199_254_740_993L, new BigInteger("123456789012345678901234567890")));
            refusesToRead("9007199254740993.0", Long.class);
        }

        @Test
        void aLongFractionWithoutATypeIsADouble() {
            reads("{'net':16.7983193277310924}", Map.class, Map.of("net", 16.798319327731093));
            reads("{'note':16.7983193277310924,'cents':1,'type':'refund'}", Payment.class, new Refund(1, null, 16.798319327731093));
            writes(Map.of("net", 16.798319327731093), "{'net':16.798319327731093}");
            roundTrip("[1E+400]", Object.class, List.of(new BigDecimal("1E+400")));
        }

        @Test
        void aDecimalTypeGetsAllDigits() {
            BigDecimal net = new BigDecimal("16.79831932773109240");
            roundTrip("16.79831932773109240", BigDecimal.class, net);
            reads("{'net':16.79831932773109240,'cents':1,'type':'refund'}", Payment.class, new Refund(1, net, null));
        }

        @Test
        void anIntegerTypeRefusesAFraction() {
            reads("{'cents':19.0,'type':'refund'}", Payment.class, new Refund(19, null, null));
            refusesToRead("{'type':'refund','cents':19.99}", Payment.class);
            refusesToRead("{'cents':19.99,'type':'refund'}", Payment.class);
            refusesToRead("{'cents':19.99}", Line.class);
            refusesToRead("[1,19.99]", long[].class);
            List.of(Integer.class, BigInteger.class, OptionalLong.class, AtomicLong.class).forEach(type -> refusesToRead("19.99", type));
        }

        @Test
        void aByteRefusesANumberBeyondItsRange() {
            roundTrip("{'level':-128}", Level.class, new Level(Byte.MIN_VALUE));
            reads("127", Byte.class, Byte.MAX_VALUE);
            List.of("{'level':200}", "{'level':200.0}", "{'level':'200'}").forEach(json -> refusesToRead(json, Level.class));
            refusesToRead("128", Byte.class);
        }

        @Test
        void aViewOfASortedMapKeepsItsOrder() {
            TreeMap<Integer, Integer> ranks = new TreeMap<>(Map.of(1, 0, 2, 0, 3, 0));
            writes(ranks.descendingMap(), "{'3':0,'2':0,'1':0}");
            writes(new TreeMap<>(ranks.descendingMap()).headMap(1), "{'3':0,'2':0}");
        }

        @Test
        void fieldsThatAreIgnoredOnPurposeAreLeftOut() {
            writes(List.of(new Ignoring(), new Renamed(), new Login("secret")), "[{},{},{}]");
        }

        @Test
        void anIgnoredGetterExcusesOnlyItsOwnField() {
            writes(new Hidden(), "{}");
            assertThatThrownBy(() -> returning(new ValidInvoice())).hasMessageContaining("its field id would be lost");
        }

        @Test
        void theMapOfAnAnyGetterKeepsItsOrderOrIsSorted() {
            // A HashMap has q before b.
            Map<String, Integer> more = new HashMap<>(Map.of("b", 2, "q", 3));
            writes(new Extras(more), "{'b':2,'q':3}");
            writes(new Extras(new LinkedHashMap<>(more)), "{'q':3,'b':2}");
            Payments payments = new Payments();
            payments.all.put("q", new Refund(1, null, null));
            payments.all.put("b", new Refund(2, null, null));
            payments.all.put("none", null);
            writes(payments, "{'b':{'type':'refund','cents':2,'net':null,'note':null},"
                    + "'q':{'type':'refund','cents':1,'net':null,'note':null}}");
        }

        @Test
        void aTimeKeepsItsOffsetAndOnRequestItsRegion() {
            roundTrip("'2027-03-01T09:30:00+05:30'", OffsetDateTime.class, OffsetDateTime.parse("2027-03-01T09:30+05:30"));
            ZonedDateTime berlin = ZonedDateTime.parse("2027-03-01T09:30+01:00[Europe/Berlin]");
            roundTrip("{'at':'2027-03-01T09:30:00+01:00[Europe/Berlin]'}", Meeting.class, new Meeting(berlin));
            writes(berlin, "'2027-03-01T09:30:00+01:00'");
        }

        @Test
        void aMapKeepsItsOrderOrIsSorted() {
            Map<String, Integer> route = new LinkedHashMap<>();
            List.of("warehouse", "hub", "customer").forEach(stop -> route.put(stop, 1));
            roundTrip("{'warehouse':1,'hub':1,'customer':1}", Map.class, Collections.unmodifiableMap(route));
            writes(Map.copyOf(route), "{'customer':1,'hub':1,'warehouse':1}");
            writes(Map.of(Currency.getInstance("USD"), 2, Currency.getInstance("EUR"), 1), "{'EUR':1,'USD':2}");
        }

        @Test
        void anObjectWhoseDataWouldBeDroppedIsRefused() {
            for (Object invoice : List.of(new Invoice(), List.of(new AnnotatedInvoice()))) {
                writers().forEach((place, write) ->
                        assertThatThrownBy(() -> write.apply(invoice), place).hasMessageContaining("its field cents would be lost"));
            }
        }

        @Test
        void nanIsAStringThatADoubleReadsBack() {
            roundTrip("'NaN'", Double.class, Double.NaN);
        }

        @Test
        void aFieldThatNobodyReadsFailsNothing() {
            reads("{'odd':[1e999,0.12345678901234567890123,123456789012345678901234567890],'count':2}", Count.class, new Count(2));
        }
    }

    @Nested
    class Plain extends Table {
        @Override
        TicketrailClient.Builder withCodec(TicketrailClient.Builder client) {
            return client;
        }
    }

    /** A mapper as Spring Boot 3 sets it up. */
    @Nested
    class Jackson2 extends Table {
        @Override
        TicketrailClient.Builder withCodec(TicketrailClient.Builder client) {
            ObjectMapper mapper = new ObjectMapper().findAndRegisterModules()
                    .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
                    .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS);
            return client.codec(Mappers.codec(new StaticListableBeanFactory(Map.of("mapper", mapper))));
        }
    }

    @Nested
    class Jackson3 extends Table {
        @Override
        TicketrailClient.Builder withCodec(TicketrailClient.Builder client) {
            try (var boot = new AnnotationConfigApplicationContext(JacksonAutoConfiguration.class)) {
                JsonCodec codec = Mappers.codec(boot);
                assertThat(codec).isInstanceOf(Jackson3Codec.class);
                return client.codec(codec);
            }
        }
    }
}
