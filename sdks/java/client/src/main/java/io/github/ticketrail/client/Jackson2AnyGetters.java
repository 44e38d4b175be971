package io.github.ticketrail.client;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.MapperFeature;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.introspect.Annotated;
import com.fasterxml.jackson.databind.introspect.NopAnnotationIntrospector;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.ser.PropertyFilter;
import com.fasterxml.jackson.databind.ser.std.MapSerializer;
import com.fasterxml.jackson.databind.type.MapType;
import com.fasterxml.jackson.databind.util.Converter;
import io.github.ticketrail.client.internal.JsonRules;
import java.io.IOException;
import java.util.Map;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/** Makes Jackson 2 write the map of a {@code @JsonAnyGetter} in a stable order. No modifier is shown the serializer of such a map. */
final class Jackson2AnyGetters extends NopAnnotationIntrospector {
    private static final long serialVersionUID = 1L;

    @Override
    public @Nullable Object findSerializer(Annotated member) {
        JsonAnyGetter any = member.getAnnotation(JsonAnyGetter.class);
        JsonSerialize own = member.getAnnotation(JsonSerialize.class);
        // Jackson ignores the converter of an any-getter, unless that has a serializer.
        boolean isPlain = any != null && any.enabled() && (own == null || own.converter() == Converter.None.class);
        return isPlain && member.getType() instanceof MapType type ? new InOrder(type, usual(type, false, null)) : null;
    }

    private static MapSerializer usual(JavaType type, boolean isStatic, @Nullable TypeSerializer values) {
        return MapSerializer.construct(Set.<String>of(), type, isStatic, values, null, null, null);
    }

    /** Only the entries of a {@link MapSerializer} are written without braces, and pass the bean's filter. */
    private static final class InOrder extends MapSerializer {
        private static final long serialVersionUID = 1L;

        private final JavaType type;
        private final MapSerializer usual;

        InOrder(JavaType type, MapSerializer usual) {
            super(usual, (Object) null, false);
            this.type = type;
            this.usual = usual;
        }

        @Override
        public JsonSerializer<?> createContextual(SerializerProvider serializers, BeanProperty property) throws JsonMappingException {
            MapSerializer typed = usual(
                    type, serializers.isEnabled(MapperFeature.USE_STATIC_TYPING), serializers.findTypeSerializer(type.getContentType()));
            return new InOrder(type, (MapSerializer) typed.createContextual(serializers, property));
        }

        @Override
        public void serializeWithoutTypeInfo(Map<?, ?> map, JsonGenerator json, SerializerProvider serializers) throws IOException {
            usual.serializeWithoutTypeInfo(JsonRules.inOrder(map), json, serializers);
        }

        @Override
        public void serializeFilteredAnyProperties(
                SerializerProvider serializers, JsonGenerator json, Object bean, Map<?, ?> map, PropertyFilter filter, Object suppressed)
                throws IOException {
            usual.serializeFilteredAnyProperties(serializers, json, bean, JsonRules.inOrder(map), filter, suppressed);
        }
    }
}
