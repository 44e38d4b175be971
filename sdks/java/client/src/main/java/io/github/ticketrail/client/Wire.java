package io.github.ticketrail.client;

import com.google.protobuf.Timestamp;
import io.github.ticketrail.v1.CancelSagaRequest;
import io.github.ticketrail.v1.CompleteStepRequest;
import io.github.ticketrail.v1.SagaKey;
import io.github.ticketrail.v1.StepFailure;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** What it takes to turn the values of the public API into those of the protocol. */
final class Wire {
    private static final int CODE_BYTES = 256;
    private static final int TEXT_BYTES = 512;

    final String namespace;
    final Bodies bodies;
    final Tracing tracing;
    final Hooks hooks;

    Wire(String namespace, Bodies bodies, Tracing tracing) {
        this(namespace, bodies, tracing, List.of());
    }

    Wire(String namespace, Bodies bodies, Tracing tracing, List<Hook> own) {
        this.namespace = namespace;
        this.bodies = bodies;
        this.tracing = tracing;
        hooks = new Hooks(Stream.concat(tracing.hooks(), own.stream()).toList());
    }

    SagaKey key(String definition, String id) {
        return SagaKey.newBuilder()
                .setNamespace(namespace)
                .setDefinition(required("the definition of a saga", definition))
                .setId(distinct("the id of a saga", id))
                .build();
    }

    /** Protobuf's own exception for a null has no message. */
    static String required(String what, @Nullable String value) {
        if (value == null) {
            throw new NullPointerException("expected " + what + ", but it is null");
        }
        return value;
    }

    /** Protobuf sends {@code ?} for half of a surrogate pair, so the server would take two such ids for one. */
    static String distinct(String what, @Nullable String id) {
        String text = required(what, id);
        if (text.codePoints().anyMatch(point -> Character.getType(point) == Character.SURROGATE)) {
            throw new IllegalArgumentException("expected " + what + " in valid Unicode, but it has half of a surrogate pair");
        }
        return text;
    }

    /** As {@link #distinct}, for an id that may be left out. The server would take an empty one for none. */
    static String optionalId(String what, @Nullable String id) {
        String text = distinct(what, id);
        if (text.isEmpty()) {
            throw new IllegalArgumentException("expected " + what + ", but it is empty; give it a value, or leave it unset");
        }
        return text;
    }

    CompleteStepRequest signal(String definition, String id, String step, @Nullable Object output) {
        return completion(definition, id, step).setOutput(bodies.encode(output)).build();
    }

    CompleteStepRequest.Builder completion(String definition, String id, String step) {
        return CompleteStepRequest.newBuilder().setSaga(key(definition, id)).setStep(required("the name of a step", step));
    }

    CompleteStepRequest fail(String definition, String id, String step, String code, String text) {
        StepFailure.Builder failure = StepFailure.newBuilder()
                .setCode(code(required("the code of a failure", code)))
                .setText(text(text));
        return completion(definition, id, step).setFailure(failure).build();
    }

    CancelSagaRequest cancel(String definition, String id, String reason) {
        return CancelSagaRequest.newBuilder().setSaga(key(definition, id)).setReason(text(reason)).build();
    }

    static com.google.protobuf.Duration duration(Duration duration) {
        long nanos = Time.nanos(duration);
        return com.google.protobuf.Duration.newBuilder().setSeconds(nanos / Time.SECOND).setNanos((int) (nanos % Time.SECOND))
                .build();
    }

    static long nanos(com.google.protobuf.Duration duration) {
        return Time.nanos(Duration.ofSeconds(duration.getSeconds(), duration.getNanos()));
    }

    static Timestamp timestamp(Instant at) {
        return Timestamp.newBuilder().setSeconds(at.getEpochSecond()).setNanos(at.getNano()).build();
    }

    static Instant instant(Timestamp at) {
        return Instant.ofEpochSecond(at.getSeconds(), at.getNanos());
    }

    static String code(String code) {
        return cut(code, CODE_BYTES);
    }

    static String text(@Nullable String text) {
        return text == null ? "" : cut(text, TEXT_BYTES);
    }

    /** Cuts between characters. */
    static String cut(String text, int most) {
        byte[] bytes = text.getBytes(StandardCharsets.UTF_8);
        int end = Math.min(bytes.length, most);
        while (end < bytes.length && (bytes[end] & 0xC0) == 0x80) {
            end--;
        }
        return new String(bytes, 0, end, StandardCharsets.UTF_8);
    }
}
