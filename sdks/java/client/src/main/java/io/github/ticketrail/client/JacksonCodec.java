package io.github.ticketrail.client;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import java.io.IOException;
import java.lang.reflect.Type;
import org.jspecify.annotations.Nullable;

/** JSON with Jackson 2. It refuses a value that would lose its data or its digits, and keeps offsets and the order of maps. */
public final class JacksonCodec implements JsonCodec {
    private static final String KOTLIN = "com.fasterxml.jackson.module.kotlin.KotlinModule";

    private final ObjectMapper original;
    private volatile @Nullable ObjectMapper mapper;

    private JacksonCodec(ObjectMapper original) {
        this.original = original;
    }

    /**
     * Returns the default codec. It knows records, {@code Optional} and {@code java.time} (as ISO 8601), and Kotlin's data
     * classes if {@code jackson-module-kotlin} is on the class path. It ignores unknown fields, so that producers can add some.
     */
    public static JacksonCodec create() {
        JsonMapper.Builder mapper = JsonMapper.builder()
                .addModules(new Jdk8Module(), new JavaTimeModule())
                .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
                .enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS)
                .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS, SerializationFeature.WRITE_DURATIONS_AS_TIMESTAMPS);
        ObjectMapper.findModules().stream().filter(module -> module.getClass().getName().equals(KOTLIN))
                .forEach(mapper::addModule);
        return of(mapper.build());
    }

    /** Returns a codec that uses a copy of your own mapper. The copy is made at the first use. */
    public static JacksonCodec of(ObjectMapper mapper) {
        return new JacksonCodec(mapper);
    }

    @Override
    public byte[] encode(Object value) throws IOException {
        return mapper().writeValueAsBytes(value);
    }

    @Override
    public @Nullable Object decode(byte[] json, Type type) throws IOException {
        try (JsonParser parser = Jackson2Numbers.keepingHugeOnes(mapper().getFactory().createParser(json))) {
            return mapper().readValue(parser, mapper().constructType(type));
        }
    }

    /** A framework may go on configuring the original while it starts. Two threads may both make a copy, which does no harm. */
    private ObjectMapper mapper() {
        ObjectMapper copy = mapper;
        if (copy == null) {
            copy = new Copy(original).registerModule(new SimpleModule(JacksonCodec.class.getName())
                    .setSerializerModifier(new Jackson2Writing())
                    .setDeserializerModifier(new Jackson2Numbers()));
            copy.setConfig(copy.getSerializationConfig().withAppendedAnnotationIntrospector(new Jackson2AnyGetters()));
            if (!copy.getDeserializationConfig().hasExplicitTimeZone()) {
                copy.disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE);
            }
            mapper = copy;
        }
        return copy;
    }

    /** {@link ObjectMapper#copy} throws for a subclass that does not override it. */
    private static final class Copy extends ObjectMapper {
        private static final long serialVersionUID = 1L;

        Copy(ObjectMapper original) {
            super(original);
        }
    }
}
