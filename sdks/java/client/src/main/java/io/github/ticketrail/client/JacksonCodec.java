package io.github.ticketrail.client;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import io.github.ticketrail.client.internal.OnlyData;
import io.github.ticketrail.client.internal.WholeBigIntegers;
import java.io.IOException;
import java.lang.reflect.Type;
import org.jspecify.annotations.Nullable;

/** JSON with Jackson 2. */
public final class JacksonCodec implements JsonCodec {
    private static final String KOTLIN = "com.fasterxml.jackson.module.kotlin.KotlinModule";

    private final ObjectMapper mapper;

    private JacksonCodec(ObjectMapper mapper) {
        this.mapper = mapper;
    }

    /**
     * Returns the default codec. It knows records, {@code Optional} and {@code java.time} (as ISO 8601), and Kotlin's data
     * classes if {@code jackson-module-kotlin} is on the class path. It ignores unknown fields, so that producers can add some.
     */
    public static JacksonCodec create() {
        JsonMapper.Builder mapper = JsonMapper.builder()
                .addModules(new Jdk8Module(), new JavaTimeModule(), OnlyData.module(), WholeBigIntegers.module())
                .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
                .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
                .enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS)
                .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS, SerializationFeature.WRITE_DURATIONS_AS_TIMESTAMPS)
                // Map.of has another order in each JVM, and a repeated start must have the same bytes.
                .enable(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS);
        ObjectMapper.findModules().stream().filter(module -> module.getClass().getName().equals(KOTLIN))
                .forEach(mapper::addModule);
        return of(mapper.build());
    }

    /** Returns a codec that uses your own mapper. */
    public static JacksonCodec of(ObjectMapper mapper) {
        return new JacksonCodec(mapper);
    }

    @Override
    public byte[] encode(Object value) throws IOException {
        return mapper.writeValueAsBytes(value);
    }

    @Override
    public @Nullable Object decode(byte[] json, Type type) throws IOException {
        try (JsonParser parser = new ExactNumbers(mapper.getFactory().createParser(json))) {
            return mapper.readValue(parser, mapper.constructType(type));
        }
    }
}
