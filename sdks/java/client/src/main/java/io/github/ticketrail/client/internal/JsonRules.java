package io.github.ticketrail.client.internal;

import com.fasterxml.jackson.annotation.JsonIgnoreType;
import java.lang.reflect.Field;
import java.lang.reflect.Member;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.OptionalInt;
import java.util.OptionalLong;
import java.util.Set;
import java.util.SortedMap;
import java.util.Spliterator;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** The rules that the codecs for Jackson 2 and 3 share. */
public final class JsonRules {
    private static final Set<Class<?>> INTEGERS = Set.of(
            byte.class, short.class, int.class, long.class, Byte.class, Short.class, Integer.class, Long.class,
            byte[].class, short[].class, int[].class, long[].class,
            BigInteger.class, OptionalInt.class, OptionalLong.class, AtomicInteger.class, AtomicLong.class);
    private static final Pattern ACCESSOR_PREFIX = Pattern.compile("^(get|is|set)");

    private JsonRules() {}

    /** Returns whether this is Jackson's own deserializer for an integer type. One of the application may well take fractions. */
    public static boolean readsIntegers(Class<?> type, Object deserializer) {
        String name = deserializer.getClass().getName();
        return INTEGERS.contains(type) && (name.startsWith("com.fasterxml.jackson.") || name.startsWith("tools.jackson."));
    }

    /** Returns why an integer type would not get the exact value of a floating-point token; null if it would. */
    public static @Nullable String whyInexact(String token, Class<?> type) {
        if (!isFinite(token) || new BigDecimal(token).stripTrailingZeros().scale() > 0) {
            return "expected a whole number, but it is " + token;
        }
        // Jackson converts it to all other types through a double.
        double nearest = Double.parseDouble(token);
        boolean fits = Math.abs(nearest) < 0x1p63 && new BigDecimal(nearest).compareTo(new BigDecimal(token)) == 0;
        return fits || type == BigInteger.class ? null : "expected a whole number without a point or an exponent, but it is " + token;
    }

    /** Returns whether this is the type of one byte. An array of them is binary data, which others write as numbers up to 255. */
    public static boolean isByte(Class<?> type) {
        return type == byte.class || type == Byte.class;
    }

    /** Returns why a token does not fit a byte, since Jackson would turn 200 into -56; null if it fits or is no number. */
    public static @Nullable String whyNoByte(@Nullable String token) {
        try {
            double value = token == null ? 0 : Double.parseDouble(token);
            return value < Byte.MIN_VALUE || value > Byte.MAX_VALUE ? "expected a whole number from -128 to 127, but it is " + token : null;
        } catch (NumberFormatException noNumber) {
            return null;
        }
    }

    /** Returns whether a floating-point token would become infinity, which is written back as a string. */
    public static boolean overflowsDouble(String token) {
        return isFinite(token) && Double.isInfinite(Double.parseDouble(token));
    }

    /** A lenient parser also has NaN and infinity. */
    private static boolean isFinite(String token) {
        return Character.isDigit(token.charAt(token.length() - 1));
    }

    /**
     * Returns the error for a type that is written as <code>{}</code>, if it has data; otherwise null. {@code ignored} has the names of
     * the properties that are left out on purpose.
     */
    public static @Nullable String whyDropped(Class<?> type, Set<String> ignored) {
        // Jackson finds such a helper on each lazily loaded entity.
        if (type.getName().startsWith("org.hibernate.proxy.")) {
            return null;
        }
        return Stream.<Class<?>>iterate(type, Objects::nonNull, Class::getSuperclass)
                .flatMap(each -> Stream.of(each.getDeclaredFields()))
                .filter(field -> isData(field, ignored))
                .map(field -> "expected an object with a getter or a public field, but " + type.getName() + " has none, so its field "
                        + field.getName() + " would be lost")
                .findFirst().orElse(null);
    }

    private static boolean isData(Field field, Set<String> ignored) {
        return (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0
                && !field.isSynthetic()
                && !field.getType().isAnnotationPresent(JsonIgnoreType.class)
                && ignored.stream().noneMatch(field.getName()::equalsIgnoreCase);
    }

    /** Returns the names that the field of a member's property can have. An accessor may have the field's own, as in a record. */
    public static List<String> propertyNames(Member member) {
        String name = member.getName();
        return member instanceof Field ? List.of(name) : List.of(name, ACCESSOR_PREFIX.matcher(name).replaceFirst(""));
    }

    /**
     * Returns a map in the order in which it is written: its own, or that of its keys if it has none. {@code Map.of} iterates
     * differently in each JVM, and a repeated start of a saga must have the same bytes.
     */
    public static Map<?, ?> inOrder(Map<?, ?> map) {
        // The views of a TreeMap have an order that they do not report.
        if (map instanceof SortedMap) {
            return map;
        }
        // Only the JDK's maps are known to report their order.
        boolean reports = (map instanceof HashMap || map.getClass().getName().startsWith("java.util.")) && !(map instanceof EnumMap);
        if (map.size() < 2 || !reports || map.entrySet().spliterator().hasCharacteristics(Spliterator.ORDERED)) {
            return map;
        }
        List<Map.Entry<?, ?>> entries = new ArrayList<>(map.entrySet());
        try {
            entries.sort(Comparator.comparing(Map.Entry::getKey, Comparator.nullsFirst(JsonRules::compareNaturally)));
        } catch (ClassCastException notComparable) {
            entries.sort(Comparator.comparing(entry -> String.valueOf(entry.getKey())));
        }
        Map<Object, @Nullable Object> sorted = new LinkedHashMap<>();
        entries.forEach(entry -> sorted.put(entry.getKey(), entry.getValue()));
        return sorted;
    }

    @SuppressWarnings("unchecked") // The caller catches the ClassCastException.
    private static int compareNaturally(Object one, Object other) {
        return ((Comparable<Object>) one).compareTo(other);
    }
}
