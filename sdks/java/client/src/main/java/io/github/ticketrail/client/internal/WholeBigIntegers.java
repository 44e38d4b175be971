package io.github.ticketrail.client.internal;

import com.fasterxml.jackson.core.JsonParseException;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.NumberDeserializers.BigIntegerDeserializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import java.io.IOException;
import java.math.BigInteger;

/** Makes Jackson 2 refuse a fraction for a {@link BigInteger}. A parser cannot: it is asked for a decimal, which is cut off later. */
public final class WholeBigIntegers extends BeanDeserializerModifier {
    private static final long serialVersionUID = 1L;

    private WholeBigIntegers() {}

    /** Returns the module that adds this check to a mapper. */
    public static SimpleModule module() {
        return new SimpleModule(WholeBigIntegers.class.getName()).setDeserializerModifier(new WholeBigIntegers());
    }

    @Override
    public JsonDeserializer<?> modifyDeserializer(DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> usual) {
        return usual.getClass() == BigIntegerDeserializer.class ? new Whole() : usual;
    }

    private static final class Whole extends BigIntegerDeserializer {
        private static final long serialVersionUID = 1L;

        @Override
        public BigInteger deserialize(JsonParser json, DeserializationContext context) throws IOException {
            if (json.hasToken(JsonToken.VALUE_NUMBER_FLOAT) && Decimals.hasFraction(json.getText())) {
                throw new JsonParseException(json, "expected a whole number, but it is " + json.getText());
            }
            return super.deserialize(json, context);
        }
    }
}
