package io.github.ticketrail.client;

import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;

/**
 * The type of a body, with its type arguments: {@code new TypeRef<List<Order>>() {}}.
 *
 * @param <T> the type
 */
public class TypeRef<T> {
    private final Type type;

    /** Captures the type argument of an anonymous subclass. */
    protected TypeRef() {
        if (!(getClass().getGenericSuperclass() instanceof ParameterizedType parent)) {
            throw new IllegalArgumentException(
                    "expected a type argument, as in new TypeRef<List<Order>>() {}, but there is none");
        }
        type = parent.getActualTypeArguments()[0];
    }

    private TypeRef(Type type) {
        this.type = type;
    }

    /** Returns the reference to a class. */
    public static <T> TypeRef<T> of(Class<T> type) {
        return new TypeRef<>(type);
    }

    /** Returns the reference to a type that was found by reflection. */
    public static TypeRef<Object> ofType(Type type) {
        return new TypeRef<>(type);
    }

    /** Returns the type. */
    public final Type type() {
        return type;
    }
}
