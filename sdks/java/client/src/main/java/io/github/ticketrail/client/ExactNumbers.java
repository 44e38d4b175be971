package io.github.ticketrail.client;

import com.fasterxml.jackson.core.JsonParseException;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.util.JsonParserDelegate;
import io.github.ticketrail.client.internal.Decimals;
import java.io.IOException;

/** Keeps Jackson from cutting off a fraction for an integer field, and from rounding a number whose type is open. */
final class ExactNumbers extends JsonParserDelegate {
    ExactNumbers(JsonParser parser) {
        super(parser);
    }

    @Override
    public int getValueAsInt() throws IOException {
        requireWhole();
        return super.getValueAsInt();
    }

    @Override
    public long getValueAsLong() throws IOException {
        requireWhole();
        return super.getValueAsLong();
    }

    @Override
    public short getShortValue() throws IOException {
        requireWhole();
        return super.getShortValue();
    }

    @Override
    public byte getByteValue() throws IOException {
        requireWhole();
        return super.getByteValue();
    }

    @Override
    public Number getNumberValue() throws IOException {
        return exceedsDouble() ? getDecimalValue() : super.getNumberValue();
    }

    @Override
    public NumberTypeFP getNumberTypeFP() throws IOException {
        return exceedsDouble() ? NumberTypeFP.BIG_DECIMAL : super.getNumberTypeFP();
    }

    private void requireWhole() throws IOException {
        if (hasToken(JsonToken.VALUE_NUMBER_FLOAT) && Decimals.hasFraction(getText())) {
            throw new JsonParseException(this, "expected a whole number, but it is " + getText());
        }
    }

    private boolean exceedsDouble() throws IOException {
        return hasToken(JsonToken.VALUE_NUMBER_FLOAT) && Decimals.exceedsDouble(getText());
    }
}
