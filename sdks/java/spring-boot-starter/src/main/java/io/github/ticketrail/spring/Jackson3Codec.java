package io.github.ticketrail.spring;

import io.github.ticketrail.client.JsonCodec;
import io.github.ticketrail.client.internal.DataTypes;
import io.github.ticketrail.client.internal.Decimals;
import java.lang.reflect.Type;
import java.math.BigInteger;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.ListableBeanFactory;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.exc.StreamReadException;
import tools.jackson.core.util.JsonParserDelegate;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.SerializationFeature;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.jdk.NumberDeserializers.BigIntegerDeserializer;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.ValueSerializerModifier;

/** JSON with a copy of the application's Jackson 3 mapper, and the checks of the default codec. */
final class Jackson3Codec implements JsonCodec {
    private final JsonMapper mapper;

    private Jackson3Codec(JsonMapper original) {
        mapper = original.rebuild()
                .addModule(new SimpleModule(OnlyData.class.getName()).setSerializerModifier(new OnlyData()))
                .addModule(new SimpleModule(WholeBigIntegers.class.getName()).setDeserializerModifier(new WholeBigIntegers()))
                .enable(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS)
                .build();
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
        try (JsonParser parser = new ExactNumbers(mapper.createParser(json))) {
            return mapper.readValue(parser, mapper.constructType(type));
        }
    }

    /** Refuses a field that holds a future, or other work that is not done. */
    private static final class OnlyData extends ValueSerializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public ValueSerializer<?> modifySerializer(
                SerializationConfig config, BeanDescription.Supplier bean, ValueSerializer<?> usual) {
            return DataTypes.isData(bean.getBeanClass()) ? usual : new ValueSerializer<Object>() {
                @Override
                public void serialize(Object value, JsonGenerator json, SerializationContext context) {
                    throw DataTypes.notData(value.getClass());
                }
            };
        }
    }

    private static void requireWhole(JsonParser json) {
        if (json.hasToken(JsonToken.VALUE_NUMBER_FLOAT) && Decimals.hasFraction(json.getString())) {
            throw new StreamReadException(json, "expected a whole number, but it is " + json.getString());
        }
    }

    /** Refuses a fraction for a {@link BigInteger}. A parser cannot: it is asked for a decimal, which is cut off later. */
    private static final class WholeBigIntegers extends ValueDeserializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public ValueDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription.Supplier bean, ValueDeserializer<?> usual) {
            return usual.getClass() != BigIntegerDeserializer.class ? usual : new BigIntegerDeserializer() {
                @Override
                public BigInteger deserialize(JsonParser json, DeserializationContext context) {
                    requireWhole(json);
                    return super.deserialize(json, context);
                }
            };
        }
    }

    /** Keeps Jackson from cutting off a fraction for an integer field, and from rounding a number whose type is open. */
    private static final class ExactNumbers extends JsonParserDelegate {
        ExactNumbers(JsonParser parser) {
            super(parser);
        }

        @Override
        public int getValueAsInt() {
            requireWhole(this);
            return super.getValueAsInt();
        }

        @Override
        public long getValueAsLong() {
            requireWhole(this);
            return super.getValueAsLong();
        }

        @Override
        public short getShortValue() {
            requireWhole(this);
            return super.getShortValue();
        }

        @Override
        public byte getByteValue() {
            requireWhole(this);
            return super.getByteValue();
        }

        @Override
        public Number getNumberValue() {
            return exceedsDouble() ? getDecimalValue() : super.getNumberValue();
        }

        @Override
        public NumberTypeFP getNumberTypeFP() {
            return exceedsDouble() ? NumberTypeFP.BIG_DECIMAL : super.getNumberTypeFP();
        }

        private boolean exceedsDouble() {
            return hasToken(JsonToken.VALUE_NUMBER_FLOAT) && Decimals.exceedsDouble(getString());
        }
    }
}
