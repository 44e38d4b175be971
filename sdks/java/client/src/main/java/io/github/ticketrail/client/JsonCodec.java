package io.github.ticketrail.client;

import java.lang.reflect.Type;
import org.jspecify.annotations.Nullable;

/** Turns values into JSON, and back. Implement it to use another library than Jackson 2. Several threads call it at once. */
public interface JsonCodec {
    /** Returns a value as JSON in UTF-8. Equal values must give equal bytes, or a repeated start of a saga is refused. */
    byte[] encode(Object value) throws Exception;

    /** Returns an instance of {@code type}, or {@code null} for JSON's {@code null}. */
    @Nullable Object decode(byte[] json, Type type) throws Exception;
}
