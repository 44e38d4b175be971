package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** Encodes and decodes bodies, inputs and outputs. What cannot be done throws {@link IllegalArgumentException}. */
final class Bodies {
    /** Loads Jackson at the first JSON body. It takes a while, and a program with its own codec need not have it. */
    private static final class Default {
        static final JsonCodec CODEC = JacksonCodec.create();
    }

    private final @Nullable JsonCodec own;
    private volatile @Nullable Boolean writesPlainStrings;

    Bodies(@Nullable JsonCodec own) {
        this.own = own;
    }

    private JsonCodec codec() {
        return own == null ? Default.CODEC : own;
    }

    static String contentType(String given, Object body) {
        return given.isEmpty() && !(body instanceof byte[]) ? "application/json" : given;
    }

    ByteString encode(@Nullable Object value) {
        if (value == null || value.getClass().getName().equals("kotlin.Unit")) {
            return ByteString.EMPTY;
        }
        Returned.requireData(value);
        try {
            return ByteString.copyFrom(value instanceof byte[] bytes ? bytes : codec().encode(value));
        } catch (Exception error) {
            throw new IllegalArgumentException("expected a value that can be written as JSON, but: " + error.getMessage(), error);
        }
    }

    <T> T decode(ByteString body, String contentType, TypeRef<T> type) {
        T value = read(body, contentType, type);
        if (value == null) {
            throw new IllegalArgumentException("expected the JSON of " + type.type().getTypeName() + ", but it is null");
        }
        return value;
    }

    <T> Optional<T> output(ByteString output, TypeRef<T> type) {
        return output.isEmpty() ? Optional.empty() : Optional.ofNullable(read(output, "", type));
    }

    @SuppressWarnings("unchecked") // Each branch makes an instance of the type that T stands for.
    private <T> @Nullable T read(ByteString body, String contentType, TypeRef<T> type) {
        if (type.type() == byte[].class) {
            return (T) body.toByteArray();
        }
        if (type.type() == String.class && writesPlainStrings()) {
            return (T) text(body, contentType);
        }
        try {
            return (T) codec().decode(body.toByteArray(), type.type());
        } catch (Exception error) {
            throw new IllegalArgumentException(
                    "expected the JSON of " + type.type().getTypeName() + ", but: " + error.getMessage(), error);
        }
    }

    /** Only then is a body that is no JSON string some other sender's text. A codec that wraps its values must read them all. */
    private boolean writesPlainStrings() {
        Boolean isPlain = writesPlainStrings;
        if (isPlain == null) {
            try {
                isPlain = own == null || ByteString.copyFrom(own.encode("a")).toStringUtf8().strip().equals("\"a\"");
            } catch (Exception error) {
                // It may take only its own classes, or have failed for a moment.
                return true;
            }
            writesPlainStrings = isPlain;
        }
        return isPlain;
    }

    private String text(ByteString body, String contentType) {
        if (!body.isValidUtf8()) {
            throw new IllegalArgumentException("expected text, but it is not UTF-8");
        }
        String text = body.toStringUtf8();
        String value = text.strip();
        if (contentType.regionMatches(true, 0, "text/", 0, 5) || !value.startsWith("\"") || !value.endsWith("\"")) {
            return text;
        }
        try {
            return codec().decode(body.toByteArray(), String.class) instanceof String decoded ? decoded : text;
        } catch (Exception notJson) {
            return text;
        }
    }
}
