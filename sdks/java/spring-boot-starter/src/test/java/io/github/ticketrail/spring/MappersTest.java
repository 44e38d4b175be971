package io.github.ticketrail.spring;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.ticketrail.client.JsonCodec;
import java.math.BigInteger;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.SubmissionPublisher;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.support.StaticListableBeanFactory;
import tools.jackson.databind.PropertyNamingStrategies;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.std.ToStringSerializer;

/** The codec that the starter makes of the application's mapper. */
class MappersTest {
    record Price(int totalCents) {}

    record Receipt(Object charge) {}

    record Menu(
            @JsonInclude(JsonInclude.Include.NON_EMPTY) Map<String, Integer> empty,
            @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "is") Map<String, Object> typed) {}

    record Ping(@JsonIgnore String secret) {
        Ping() {
            this("word");
        }
    }

    record Table(int number) {
        @Override
        public String toString() {
            return "table " + number;
        }
    }

    private static JsonCodec codecOf(Object mapper) {
        return Mappers.codec(new StaticListableBeanFactory(Map.of("mapper", mapper)));
    }

    /** The mapper has names in snake case, and a module that writes a {@link Table} as a string. */
    abstract static class Cases {
        abstract JsonCodec codec();

        abstract String writeWithOriginal(Object value) throws Exception;

        abstract Object readWithOriginal(String json, Class<?> type) throws Exception;

        String write(Object value) throws Exception {
            return new String(codec().encode(value), UTF_8);
        }

        Object read(String json, Class<?> type) throws Exception {
            return codec().decode(json.getBytes(UTF_8), type);
        }

        @Test
        void aFractionIsNotCutOff() throws Exception {
            assertThat(read("{\"total_cents\": 12.0}", Price.class)).isEqualTo(new Price(12));
            assertThatThrownBy(() -> read("{\"total_cents\": 12.5}", Price.class)).hasMessageContaining("expected a whole number");
            for (Class<?> type : List.of(byte[].class, short[].class, int[].class, long[].class,
                    Byte[].class, Short[].class, Integer[].class, Long[].class, BigInteger[].class)) {
                assertThatThrownBy(() -> read("[12.5]", type), type.getSimpleName()).hasMessageContaining("expected a whole number");
            }
        }

        @Test
        void aMapKeepsItsAnnotations() throws Exception {
            assertThat(write(new Menu(Map.of(), Map.of("b", new Price(2), "a", new Price(1)))))
                    .isEqualTo("{\"typed\":{\"a\":{\"is\":\"MappersTest$Price\",\"total_cents\":1},"
                            + "\"b\":{\"is\":\"MappersTest$Price\",\"total_cents\":2}}}");
        }

        @Test
        void anObjectWithoutDataIsWritten() throws Exception {
            assertThat(write(new Ping())).isEqualTo("{}");
        }

        @Test
        void workInAFieldIsRefused() {
            for (Object work : List.of(new CompletableFuture<>(), new SubmissionPublisher<>(), (Runnable) () -> {})) {
                assertThatThrownBy(() -> write(new Receipt(work))).hasMessageContaining("expected data");
            }
        }

        @Test
        void modulesAndNamesAreKept() throws Exception {
            assertThat(write(List.of(new Table(7), new Price(12)))).isEqualTo("[\"table 7\",{\"total_cents\":12}]");
        }

        @Test
        void theOriginalIsNotChanged() throws Exception {
            assertThat(writeWithOriginal(new Receipt(new CompletableFuture<>()))).contains("\"done\":false");
            assertThat(readWithOriginal("{\"total_cents\": 12.5}", Price.class)).isEqualTo(new Price(12));
        }
    }

    @Nested
    class Jackson2 extends Cases {
        /** A subclass without a {@code copy} of its own. */
        static final class ShopMapper extends ObjectMapper {
            private static final long serialVersionUID = 1L;
        }

        private final ObjectMapper mapper = new ShopMapper();
        private final JsonCodec codec = codecOf(mapper);

        /** Configures the mapper after the codec is made, as another bean may. */
        Jackson2() {
            mapper.setPropertyNamingStrategy(com.fasterxml.jackson.databind.PropertyNamingStrategies.SNAKE_CASE);
            mapper.registerModule(new com.fasterxml.jackson.databind.module.SimpleModule()
                    .addSerializer(Table.class, com.fasterxml.jackson.databind.ser.std.ToStringSerializer.instance));
        }

        @Override
        JsonCodec codec() {
            return codec;
        }

        @Override
        String writeWithOriginal(Object value) throws Exception {
            return mapper.writeValueAsString(value);
        }

        @Override
        Object readWithOriginal(String json, Class<?> type) throws Exception {
            return mapper.readValue(json, type);
        }
    }

    @Nested
    class Jackson3 extends Cases {
        private final JsonMapper mapper = JsonMapper.builder()
                .propertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE)
                .addModule(new SimpleModule().addSerializer(Table.class, ToStringSerializer.instance))
                .build();
        private final JsonCodec codec = codecOf(mapper);

        @Override
        JsonCodec codec() {
            return codec;
        }

        @Override
        String writeWithOriginal(Object value) {
            return mapper.writeValueAsString(value);
        }

        @Override
        Object readWithOriginal(String json, Class<?> type) {
            return mapper.readValue(json, type);
        }
    }
}
