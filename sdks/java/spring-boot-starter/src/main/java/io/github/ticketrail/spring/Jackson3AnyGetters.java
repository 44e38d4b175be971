package io.github.ticketrail.spring;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import io.github.ticketrail.client.internal.JsonRules;
import java.util.Map;
import org.jspecify.annotations.Nullable;
import tools.jackson.core.JsonGenerator;
import tools.jackson.databind.BeanProperty;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.MapperFeature;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.annotation.JsonSerialize;
import tools.jackson.databind.cfg.MapperConfig;
import tools.jackson.databind.introspect.Annotated;
import tools.jackson.databind.introspect.NopAnnotationIntrospector;
import tools.jackson.databind.jsontype.TypeSerializer;
import tools.jackson.databind.ser.PropertyFilter;
import tools.jackson.databind.ser.jdk.MapSerializer;
import tools.jackson.databind.type.MapType;
import tools.jackson.databind.util.Converter;

/** Makes Jackson 3 write the map of a {@code @JsonAnyGetter} in a stable order. No modifier is shown the serializer of such a map. */
final class Jackson3AnyGetters extends NopAnnotationIntrospector {
    private static final long serialVersionUID = 1L;

    @Override
    public @Nullable Object findSerializer(MapperConfig<?> config, Annotated member) {
        JsonAnyGetter any = member.getAnnotation(JsonAnyGetter.class);
        JsonSerialize own = member.getAnnotation(JsonSerialize.class);
        // Jackson ignores the converter of an any-getter, unless that has a serializer.
        boolean isPlain = any != null && any.enabled() && (own == null || own.converter() == Converter.None.class);
        return isPlain && member.getType() instanceof MapType type ? new InOrder(type, usual(type, false, null)) : null;
    }

    private static MapSerializer usual(JavaType type, boolean isStatic, @Nullable TypeSerializer values) {
        return MapSerializer.construct(type, isStatic, values, null, null, null, null, null);
    }

    /** Only the entries of a {@link MapSerializer} are written without braces, and pass the bean's filter. */
    private static final class InOrder extends MapSerializer {
        private final JavaType type;
        private final MapSerializer usual;

        InOrder(JavaType type, MapSerializer usual) {
            super(usual, (Object) null, false);
            this.type = type;
            this.usual = usual;
        }

        @Override
        public ValueSerializer<?> createContextual(SerializationContext context, BeanProperty property) {
            MapSerializer typed =
                    usual(type, context.isEnabled(MapperFeature.USE_STATIC_TYPING), context.findTypeSerializer(type.getContentType()));
            return new InOrder(type, (MapSerializer) typed.createContextual(context, property));
        }

        @Override
        public void serializeWithoutTypeInfo(Map<?, ?> map, JsonGenerator json, SerializationContext context) {
            usual.serializeWithoutTypeInfo(JsonRules.inOrder(map), json, context);
        }

        @Override
        public void serializeFilteredAnyProperties(
                SerializationContext context, JsonGenerator json, Object bean, Map<?, ?> map, PropertyFilter filter, Object suppressed) {
            usual.serializeFilteredAnyProperties(context, json, bean, JsonRules.inOrder(map), filter, suppressed);
        }
    }
}
