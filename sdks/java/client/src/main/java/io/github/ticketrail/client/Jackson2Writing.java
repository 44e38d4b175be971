package io.github.ticketrail.client;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonProperty.Access;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.type.WritableTypeId;
import com.fasterxml.jackson.databind.AnnotationIntrospector;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.introspect.AnnotatedClass;
import com.fasterxml.jackson.databind.introspect.AnnotatedMember;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import com.fasterxml.jackson.databind.ser.ContainerSerializer;
import com.fasterxml.jackson.databind.ser.ContextualSerializer;
import com.fasterxml.jackson.databind.ser.impl.UnknownSerializer;
import com.fasterxml.jackson.databind.ser.std.BeanSerializerBase;
import com.fasterxml.jackson.databind.ser.std.MapSerializer;
import com.fasterxml.jackson.databind.type.MapType;
import io.github.ticketrail.client.internal.DataTypes;
import io.github.ticketrail.client.internal.JsonRules;
import java.io.IOException;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** Makes Jackson 2 refuse work that is not done and an object whose data it cannot see, and write each map in a stable order. */
final class Jackson2Writing extends BeanSerializerModifier {
    private static final long serialVersionUID = 1L;

    @Override
    public JsonSerializer<?> modifySerializer(SerializationConfig config, BeanDescription bean, JsonSerializer<?> usual) {
        Class<?> type = bean.getBeanClass();
        boolean isEmpty = usual instanceof UnknownSerializer
                || (usual instanceof BeanSerializerBase && !usual.properties().hasNext() && bean.findAnyGetter() == null);
        String why = !DataTypes.isData(type) ? DataTypes.notData(type).getMessage() : isEmpty ? whyDropped(config, bean) : null;
        return why == null ? usual : new JsonSerializer<Object>() {
            @Override
            public void serialize(Object value, JsonGenerator json, SerializerProvider serializers) {
                throw new IllegalArgumentException(why);
            }

            @Override
            public void serializeWithType(Object value, JsonGenerator json, SerializerProvider serializers, TypeSerializer types) {
                serialize(value, json, serializers);
            }
        };
    }

    /** Jackson's description of a class includes its mix-ins. */
    private static @Nullable String whyDropped(SerializationConfig config, BeanDescription bean) {
        AnnotatedClass type = bean.getClassInfo();
        JsonIncludeProperties.Value only = config.getDefaultPropertyInclusions(bean.getBeanClass(), type);
        if (only != null && only.getIncluded() != null && only.getIncluded().isEmpty()) {
            return null;
        }
        JsonIgnoreProperties.Value named = config.getDefaultPropertyIgnorals(bean.getBeanClass(), type);
        Set<String> names = named == null ? Set.of() : named.findIgnoredForSerialization();
        Set<String> ignored = new HashSet<>(names);
        bean.findProperties().stream().filter(property -> names.contains(property.getName()))
                .forEach(property -> ignored.add(property.getInternalName()));
        AnnotationIntrospector annotations = config.getAnnotationIntrospector();
        Consumer<AnnotatedMember> collect = member -> {
            if (annotations.hasIgnoreMarker(member) || annotations.findPropertyAccess(member) == Access.WRITE_ONLY) {
                ignored.addAll(JsonRules.propertyNames(member.getMember()));
            }
        };
        type.fields().forEach(collect);
        type.memberMethods().forEach(collect);
        return JsonRules.whyDropped(bean.getBeanClass(), ignored);
    }

    @Override
    public JsonSerializer<?> modifyMapSerializer(SerializationConfig config, MapType type, BeanDescription bean, JsonSerializer<?> usual) {
        return usual instanceof MapSerializer maps ? new InOrder(maps) : usual;
    }

    private static final class InOrder extends ContainerSerializer<Map<?, ?>> implements ContextualSerializer {
        private static final long serialVersionUID = 1L;

        private final MapSerializer usual;

        InOrder(MapSerializer usual) {
            super(usual);
            this.usual = usual;
        }

        @Override
        public void serialize(Map<?, ?> map, JsonGenerator json, SerializerProvider serializers) throws IOException {
            usual.serialize(JsonRules.inOrder(map), json, serializers);
        }

        /** The type id is that of the map itself, and not of its sorted copy. */
        @Override
        public void serializeWithType(Map<?, ?> map, JsonGenerator json, SerializerProvider serializers, TypeSerializer types)
                throws IOException {
            WritableTypeId id = types.writeTypePrefix(json, types.typeId(map, JsonToken.START_OBJECT));
            usual.serializeWithoutTypeInfo(JsonRules.inOrder(map), json, serializers);
            types.writeTypeSuffix(json, id);
        }

        @Override
        public JsonSerializer<?> createContextual(SerializerProvider serializers, BeanProperty property) throws JsonMappingException {
            return new InOrder((MapSerializer) usual.createContextual(serializers, property));
        }

        @Override
        protected ContainerSerializer<?> _withValueTypeSerializer(TypeSerializer types) {
            return new InOrder(usual._withValueTypeSerializer(types));
        }

        @Override
        public JavaType getContentType() {
            return usual.getContentType();
        }

        @Override
        public JsonSerializer<?> getContentSerializer() {
            return usual.getContentSerializer();
        }

        @Override
        public boolean hasSingleElement(Map<?, ?> map) {
            return usual.hasSingleElement(map);
        }

        @Override
        public boolean isEmpty(SerializerProvider serializers, Map<?, ?> map) {
            return usual.isEmpty(serializers, map);
        }
    }
}
