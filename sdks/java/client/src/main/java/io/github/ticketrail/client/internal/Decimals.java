package io.github.ticketrail.client.internal;

import java.math.BigDecimal;
import java.math.MathContext;

/** What a conversion would lose of a floating-point token of JSON. A lenient parser also has NaN and infinity, which lose nothing. */
public final class Decimals {
    private Decimals() {}

    /** Returns whether an integer type would cut something off. */
    public static boolean hasFraction(String token) {
        return isFinite(token) && new BigDecimal(token).stripTrailingZeros().scale() > 0;
    }

    /** Returns whether a double would lose digits. */
    public static boolean exceedsDouble(String token) {
        if (!isFinite(token)) {
            return false;
        }
        BigDecimal exact = new BigDecimal(token);
        double nearest = exact.doubleValue();
        // A sender may print a double with other digits than Java does, so round to as many as it has printed.
        MathContext digits = new MathContext(exact.stripTrailingZeros().precision());
        return Double.isInfinite(nearest) || new BigDecimal(nearest).round(digits).compareTo(exact) != 0;
    }

    /** The parser's own isNaN is also true for a number that is too large for a double. */
    private static boolean isFinite(String token) {
        return Character.isDigit(token.charAt(token.length() - 1));
    }
}
