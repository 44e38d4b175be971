package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The step of a saga that a message is for. */
public sealed class SagaDelivery permits Call {
    private static final Pattern ITEM = Pattern.compile("\\[(\\d{1,9})]$");

    final Task task;
    private final io.github.ticketrail.v1.SagaDelivery work;

    SagaDelivery(Task task) {
        this.task = task;
        work = task.delivery.getSaga();
    }

    /** Returns the name of the saga's definition. */
    public String definition() {
        return work.getSaga().getDefinition();
    }

    /** Returns the id that the saga was started with. */
    public String sagaId() {
        return work.getSaga().getId();
    }

    /** Returns the name of the step; {@code reserve[3]} for the step of an item. */
    public String step() {
        return work.getStep();
    }

    /** Returns whether the step is to be undone. */
    public boolean isUndo() {
        return work.getUndo();
    }

    /**
     * Returns a key that is the same for each attempt, and differs between a step and its undo. Pass it to the other side. In a
     * {@link Participant}, a later saga with the same id gets other keys, for as long as the inbox remembers the earlier one.
     */
    public String idempotencyKey() {
        return key((isUndo() ? "undo" : "do") + task.keySuffix);
    }

    /** Returns the idempotency key of the step: in an undo, that of the call that is undone. */
    public String forwardKey() {
        return key("do" + task.keySuffix);
    }

    /** Returns the index of the item, in an inner step of an {@code each}. The body is then the item. */
    public OptionalInt itemIndex() {
        Matcher item = ITEM.matcher(step());
        return item.find() ? OptionalInt.of(Integer.parseInt(item.group(1))) : OptionalInt.empty();
    }

    /**
     * Returns the output of an earlier step, if it has one.
     *
     * @throws TaskException a retry with the code {@code DECODE}, if the output is no such type
     */
    public <T> Optional<T> output(String step, Class<T> type) {
        return output(step, TypeRef.of(type));
    }

    /** As {@link #output(String, Class)}, for a generic type. */
    public <T> Optional<T> output(String step, TypeRef<T> type) {
        return decode(work.getOutputsOrDefault(step, ByteString.EMPTY), step, type);
    }

    <T> Optional<T> decode(ByteString output, String step, TypeRef<T> type) {
        try {
            return task.wire.bodies.output(output, type);
        } catch (IllegalArgumentException error) {
            // Not permanent: the handler may have had an effect by now.
            throw TaskException.retry("DECODE", "the output of " + step + ": " + error.getMessage());
        }
    }

    String key(String kind) {
        return String.join("|", work.getSaga().getNamespace(), definition(), step(), kind, sagaId());
    }
}
