package io.github.ticketrail.spring;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.ticketrail.client.JacksonCodec;
import io.github.ticketrail.client.JsonCodec;
import java.lang.reflect.Type;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.util.ClassUtils;
import tools.jackson.databind.ObjectWriter;
import tools.jackson.databind.SerializationFeature;
import tools.jackson.databind.json.JsonMapper;

/**
 * Finds the application's JSON mapper: Jackson 3 in Spring Boot 4, and Jackson 2 in Spring Boot 3. Maps are always written in the
 * order of their keys: Map.of has another order in each JVM, and a repeated start of a saga must have the same bytes.
 */
final class Mappers {
    private Mappers() {}

    static JsonCodec codec(ListableBeanFactory beans) {
        boolean hasJackson3 = ClassUtils.isPresent("tools.jackson.databind.json.JsonMapper", Mappers.class.getClassLoader());
        JsonCodec codec = hasJackson3 ? Jackson3.find(beans) : null;
        if (codec != null) {
            return codec;
        }
        var mapper = beans.getBeanProvider(ObjectMapper.class).getIfAvailable();
        var sorted = com.fasterxml.jackson.databind.SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS;
        return mapper == null ? JacksonCodec.create() : new Jackson2(mapper, mapper.writer(sorted));
    }

    private record Jackson3(JsonMapper mapper, ObjectWriter writer) implements JsonCodec {
        static @Nullable JsonCodec find(ListableBeanFactory beans) {
            JsonMapper mapper = beans.getBeanProvider(JsonMapper.class).getIfAvailable();
            return mapper == null ? null : new Jackson3(mapper, mapper.writer(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS));
        }

        @Override
        public byte[] encode(Object value) {
            return writer.writeValueAsBytes(value);
        }

        @Override
        public @Nullable Object decode(byte[] json, Type type) {
            return mapper.readValue(json, mapper.constructType(type));
        }
    }

    private record Jackson2(ObjectMapper mapper, com.fasterxml.jackson.databind.ObjectWriter writer) implements JsonCodec {
        @Override
        public byte[] encode(Object value) throws Exception {
            return writer.writeValueAsBytes(value);
        }

        @Override
        public @Nullable Object decode(byte[] json, Type type) throws Exception {
            return mapper.readValue(json, mapper.constructType(type));
        }
    }
}
