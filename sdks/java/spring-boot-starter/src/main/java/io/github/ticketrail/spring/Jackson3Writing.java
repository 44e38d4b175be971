package io.github.ticketrail.spring;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonProperty.Access;
import io.github.ticketrail.client.internal.DataTypes;
import io.github.ticketrail.client.internal.JsonRules;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonToken;
import tools.jackson.core.type.WritableTypeId;
import tools.jackson.databind.AnnotationIntrospector;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.BeanProperty;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.introspect.AnnotatedClass;
import tools.jackson.databind.introspect.AnnotatedMember;
import tools.jackson.databind.jsontype.TypeSerializer;
import tools.jackson.databind.ser.ValueSerializerModifier;
import tools.jackson.databind.ser.bean.BeanSerializerBase;
import tools.jackson.databind.ser.impl.UnknownSerializer;
import tools.jackson.databind.ser.jdk.MapSerializer;
import tools.jackson.databind.ser.std.StdContainerSerializer;
import tools.jackson.databind.type.MapType;

/** Makes Jackson 3 refuse work that is not done and an object whose data it cannot see, and write each map in a stable order. */
final class Jackson3Writing extends ValueSerializerModifier {
    private static final long serialVersionUID = 1L;

    @Override
    public ValueSerializer<?> modifySerializer(SerializationConfig config, BeanDescription.Supplier bean, ValueSerializer<?> usual) {
        Class<?> type = bean.getBeanClass();
        boolean isEmpty = usual instanceof UnknownSerializer
                || (usual instanceof BeanSerializerBase && !usual.properties().hasNext() && bean.get().findAnyGetter() == null);
        String why = !DataTypes.isData(type) ? DataTypes.notData(type).getMessage() : isEmpty ? whyDropped(config, bean.get()) : null;
        return why == null ? usual : new ValueSerializer<Object>() {
            @Override
            public void serialize(Object value, JsonGenerator json, SerializationContext context) {
                throw new IllegalArgumentException(why);
            }

            @Override
            public void serializeWithType(Object value, JsonGenerator json, SerializationContext context, TypeSerializer types) {
                serialize(value, json, context);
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
            if (annotations.hasIgnoreMarker(config, member) || annotations.findPropertyAccess(config, member) == Access.WRITE_ONLY) {
                ignored.addAll(JsonRules.propertyNames(member.getMember()));
            }
        };
        type.fields().forEach(collect);
        type.memberMethods().forEach(collect);
        return JsonRules.whyDropped(bean.getBeanClass(), ignored);
    }

    @Override
    public ValueSerializer<?> modifyMapSerializer(
            SerializationConfig config, MapType type, BeanDescription.Supplier bean, ValueSerializer<?> usual) {
        return usual instanceof MapSerializer maps ? new InOrder(maps) : usual;
    }

    private static final class InOrder extends StdContainerSerializer<Map<?, ?>> {
        private final MapSerializer usual;

        InOrder(MapSerializer usual) {
            super(usual);
            this.usual = usual;
        }

        @Override
        public void serialize(Map<?, ?> map, JsonGenerator json, SerializationContext context) {
            usual.serialize(JsonRules.inOrder(map), json, context);
        }

        /** The type id is that of the map itself, and not of its sorted copy. */
        @Override
        public void serializeWithType(Map<?, ?> map, JsonGenerator json, SerializationContext context, TypeSerializer types) {
            WritableTypeId id = types.writeTypePrefix(json, context, types.typeId(map, JsonToken.START_OBJECT));
            usual.serializeWithoutTypeInfo(JsonRules.inOrder(map), json, context);
            types.writeTypeSuffix(json, context, id);
        }

        @Override
        public ValueSerializer<?> createContextual(SerializationContext context, BeanProperty property) {
            return new InOrder((MapSerializer) usual.createContextual(context, property));
        }

        @Override
        protected StdContainerSerializer<?> _withValueTypeSerializer(TypeSerializer types) {
            return new InOrder((MapSerializer) usual.withValueTypeSerializer(types));
        }

        @Override
        public JavaType getContentType() {
            return usual.getContentType();
        }

        @Override
        public ValueSerializer<?> getContentSerializer() {
            return usual.getContentSerializer();
        }

        @Override
        public boolean hasSingleElement(Map<?, ?> map) {
            return usual.hasSingleElement(map);
        }

        @Override
        public boolean isEmpty(SerializationContext context, Map<?, ?> map) {
            return usual.isEmpty(context, map);
        }
    }
}
