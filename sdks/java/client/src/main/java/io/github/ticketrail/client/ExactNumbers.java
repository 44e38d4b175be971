package io.github.ticketrail.client;

import com.fasterxml.jackson.core.JsonParseException;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.util.JsonParserDelegate;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.MathContext;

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
    public Number getNumberValue() throws IOException {
        return exceedsDouble() ? getDecimalValue() : super.getNumberValue();
    }

    @Override
    public NumberTypeFP getNumberTypeFP() throws IOException {
        return exceedsDouble() ? NumberTypeFP.BIG_DECIMAL : super.getNumberTypeFP();
    }

    private boolean isFraction() throws IOException {
        // The parser's own isNaN is also true for a number that is too large for a double.
        return hasToken(JsonToken.VALUE_NUMBER_FLOAT) && Character.isDigit(getText().charAt(getTextLength() - 1));
    }

    private void requireWhole() throws IOException {
        if (isFraction() && new BigDecimal(getText()).stripTrailingZeros().scale() > 0) {
            throw new JsonParseException(this, "expected a whole number, but it is " + getText());
        }
    }

    private boolean exceedsDouble() throws IOException {
        if (!isFraction()) {
            return false;
        }
        BigDecimal exact = new BigDecimal(getText());
        double nearest = exact.doubleValue();
        // A sender may print a double with other digits than Java does, so round to as many as it has printed.
        MathContext digits = new MathContext(exact.stripTrailingZeros().precision());
        return Double.isInfinite(nearest) || new BigDecimal(nearest).round(digits).compareTo(exact) != 0;
    }
}
