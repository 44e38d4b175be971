package io.github.ticketrail.spring;

import io.github.ticketrail.client.JsonCodec;
import java.lang.reflect.Type;
import java.util.OptionalInt;
import java.util.OptionalLong;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.ListableBeanFactory;
import tools.jackson.core.JsonParser;
import tools.jackson.databind.AnnotationIntrospector;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.ext.jdk8.OptionalIntDeserializer;
import tools.jackson.databind.ext.jdk8.OptionalLongDeserializer;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.module.SimpleModule;

/** JSON with a copy of the application's Jackson 3 mapper, and the checks of the default codec. */
final class Jackson3Codec implements JsonCodec {
    private final JsonMapper mapper;

    private Jackson3Codec(JsonMapper original) {
        JsonMapper.Builder copy = original.rebuild().addModule(new SimpleModule(Jackson3Codec.class.getName())
                // Jackson shows these to a modifier only if they come from a module.
                .addDeserializer(OptionalInt.class, new OptionalIntDeserializer())
                .addDeserializer(OptionalLong.class, new OptionalLongDeserializer())
                .setSerializerModifier(new Jackson3Writing())
                .setDeserializerModifier(new Jackson3Numbers()));
        copy.annotationIntrospector(AnnotationIntrospector.pair(copy.annotationIntrospector(), new Jackson3AnyGetters()));
        if (!original.deserializationConfig().hasExplicitTimeZone()) {
            copy.disable(DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE);
        }
        mapper = copy.build();
    }

    static @Nullable JsonCodec find(ListableBeanFactory beans) {
        JsonMapper original = beans.getBeanProvider(JsonMapper.class).getIfAvailable();
        return original == null ? null : new Jackson3Codec(original);
    }

    @Override
    public byte[] encode(Object value) {
        return mapper.writeValueAsBytes(value);
    }

    @Override
    public @Nullable Object decode(byte[] json, Type type) {
        try (JsonParser parser = Jackson3Numbers.keepingHugeOnes(mapper.createParser(json))) {
            return mapper.readValue(parser, mapper.constructType(type));
        }
    }
}
