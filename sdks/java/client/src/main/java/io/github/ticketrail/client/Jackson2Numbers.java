package io.github.ticketrail.client;

import com.fasterxml.jackson.core.JsonParseException;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.util.JsonParserDelegate;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.jsontype.TypeDeserializer;
import com.fasterxml.jackson.databind.type.ArrayType;
import com.fasterxml.jackson.databind.type.ReferenceType;
import io.github.ticketrail.client.internal.JsonRules;
import java.io.IOException;

/**
 * Makes Jackson 2 give an integer type the exact value, or refuse. The deserializers check that, and not the parser of the body,
 * because Jackson buffers some values, such as those before a type id, and reads them with another parser.
 */
final class Jackson2Numbers extends BeanDeserializerModifier {
    private static final long serialVersionUID = 1L;

    @Override
    public JsonDeserializer<?> modifyDeserializer(DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> usual) {
        return JsonRules.readsIntegers(bean.getBeanClass(), usual) ? new Exact(usual) : usual;
    }

    @Override
    public JsonDeserializer<?> modifyArrayDeserializer(
            DeserializationConfig config, ArrayType type, BeanDescription bean, JsonDeserializer<?> usual) {
        return JsonRules.readsIntegers(type.getRawClass(), usual) ? new Exact(usual) : usual;
    }

    @Override
    public JsonDeserializer<?> modifyReferenceDeserializer(
            DeserializationConfig config, ReferenceType type, BeanDescription bean, JsonDeserializer<?> usual) {
        return JsonRules.readsIntegers(type.getRawClass(), usual) ? new Exact(usual) : usual;
    }

    /** Returns a parser that gives an open type a decimal for a number beyond the range of a double. */
    static JsonParser keepingHugeOnes(JsonParser json) {
        return new JsonParserDelegate(json) {
            @Override
            public Number getNumberValue() throws IOException {
                return isHuge() ? getDecimalValue() : super.getNumberValue();
            }

            @Override
            public NumberTypeFP getNumberTypeFP() throws IOException {
                return isHuge() ? NumberTypeFP.BIG_DECIMAL : super.getNumberTypeFP();
            }

            private boolean isHuge() throws IOException {
                return hasToken(JsonToken.VALUE_NUMBER_FLOAT) && JsonRules.overflowsDouble(getText());
            }
        };
    }

    private static final class Exact extends DelegatingDeserializer {
        private static final long serialVersionUID = 1L;

        Exact(JsonDeserializer<?> usual) {
            super(usual);
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> usual) {
            return new Exact(usual);
        }

        @Override
        public Object deserialize(JsonParser json, DeserializationContext context) throws IOException {
            return super.deserialize(checked(json), context);
        }

        @Override
        public Object deserializeWithType(JsonParser json, DeserializationContext context, TypeDeserializer types) throws IOException {
            return super.deserializeWithType(checked(json), context, types);
        }

        private JsonParser checked(JsonParser json) throws IOException {
            requireExact(json);
            return !json.isExpectedStartArrayToken() ? json : new JsonParserDelegate(json) {
                @Override
                public JsonToken nextToken() throws IOException {
                    JsonToken token = super.nextToken();
                    requireExact(json);
                    return token;
                }
            };
        }

        private void requireExact(JsonParser json) throws IOException {
            String why = json.hasToken(JsonToken.VALUE_NUMBER_FLOAT) ? JsonRules.whyInexact(json.getText(), handledType()) : null;
            if (why == null && JsonRules.isByte(handledType())) {
                why = JsonRules.whyNoByte(json.getText());
            }
            if (why != null) {
                throw new JsonParseException(json, why);
            }
        }
    }
}
