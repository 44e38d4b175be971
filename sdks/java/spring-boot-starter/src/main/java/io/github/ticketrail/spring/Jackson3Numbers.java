package io.github.ticketrail.spring;

import io.github.ticketrail.client.internal.JsonRules;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.exc.StreamReadException;
import tools.jackson.core.util.JsonParserDelegate;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.std.DelegatingDeserializer;
import tools.jackson.databind.jsontype.TypeDeserializer;
import tools.jackson.databind.type.ArrayType;
import tools.jackson.databind.type.ReferenceType;

/**
 * Makes Jackson 3 give an integer type the exact value, or refuse. The deserializers check that, and not the parser of the body,
 * because Jackson buffers some values, such as those before a type id, and reads them with another parser.
 */
final class Jackson3Numbers extends ValueDeserializerModifier {
    private static final long serialVersionUID = 1L;

    @Override
    public ValueDeserializer<?> modifyDeserializer(
            DeserializationConfig config, BeanDescription.Supplier bean, ValueDeserializer<?> usual) {
        return JsonRules.readsIntegers(bean.getBeanClass(), usual) ? new Exact(usual) : usual;
    }

    @Override
    public ValueDeserializer<?> modifyArrayDeserializer(
            DeserializationConfig config, ArrayType type, BeanDescription.Supplier bean, ValueDeserializer<?> usual) {
        return JsonRules.readsIntegers(type.getRawClass(), usual) ? new Exact(usual) : usual;
    }

    @Override
    public ValueDeserializer<?> modifyReferenceDeserializer(
            DeserializationConfig config, ReferenceType type, BeanDescription.Supplier bean, ValueDeserializer<?> usual) {
        return JsonRules.readsIntegers(type.getRawClass(), usual) ? new Exact(usual) : usual;
    }

    /** Returns a parser that gives an open type a decimal for a number beyond the range of a double. */
    static JsonParser keepingHugeOnes(JsonParser json) {
        return new JsonParserDelegate(json) {
            @Override
            public Number getNumberValue() {
                return isHuge() ? getDecimalValue() : super.getNumberValue();
            }

            @Override
            public NumberTypeFP getNumberTypeFP() {
                return isHuge() ? NumberTypeFP.BIG_DECIMAL : super.getNumberTypeFP();
            }

            private boolean isHuge() {
                return hasToken(JsonToken.VALUE_NUMBER_FLOAT) && JsonRules.overflowsDouble(getString());
            }
        };
    }

    private static final class Exact extends DelegatingDeserializer {
        Exact(ValueDeserializer<?> usual) {
            super(usual);
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> usual) {
            return new Exact(usual);
        }

        @Override
        public Object deserialize(JsonParser json, DeserializationContext context) {
            return super.deserialize(checked(json), context);
        }

        @Override
        public Object deserializeWithType(JsonParser json, DeserializationContext context, TypeDeserializer types) {
            return super.deserializeWithType(checked(json), context, types);
        }

        private JsonParser checked(JsonParser json) {
            requireExact(json);
            return !json.isExpectedStartArrayToken() ? json : new JsonParserDelegate(json) {
                @Override
                public JsonToken nextToken() {
                    JsonToken token = super.nextToken();
                    requireExact(json);
                    return token;
                }
            };
        }

        private void requireExact(JsonParser json) {
            String why = json.hasToken(JsonToken.VALUE_NUMBER_FLOAT) ? JsonRules.whyInexact(json.getString(), handledType()) : null;
            if (why == null && JsonRules.isByte(handledType())) {
                why = JsonRules.whyNoByte(json.getString());
            }
            if (why != null) {
                throw new StreamReadException(json, why);
            }
        }
    }
}
