package io.github.ticketrail.client.testing;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.TypeRef;
import io.github.ticketrail.client.internal.Rehearsal;
import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.CompleteStepRequest;
import io.github.ticketrail.v1.SagaPart;
import io.github.ticketrail.v1.Settlement;
import io.github.ticketrail.v1.StartSagaRequest;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** What a worker would have told the server about a {@link TestTask}. */
public final class Outcome {
    /** What would become of the message. */
    public enum Verdict {
        /** The handler returned. */
        ACK,
        /** It failed, and would be tried again. */
        RETRY,
        /** It failed for good. */
        PERMANENT,
        /** It failed permanently, and asserted that no attempt had an effect. */
        NO_EFFECT,
        /** A dependency was unavailable. */
        UNAVAILABLE
    }

    private final CommitRequest commit;
    private final Settlement settlement;
    private final Rehearsal rehearsal;

    Outcome(CommitRequest commit, Rehearsal rehearsal) {
        this.commit = commit;
        this.rehearsal = rehearsal;
        settlement = commit.getSettle(0);
    }

    /** Returns the verdict. */
    public Verdict verdict() {
        return switch (settlement.getVerdictCase()) {
            case ACK -> Verdict.ACK;
            case REJECT -> settlement.getReject().getNoEffect() ? Verdict.NO_EFFECT : Verdict.PERMANENT;
            case UNAVAILABLE -> Verdict.UNAVAILABLE;
            default -> Verdict.RETRY;
        };
    }

    /** Returns the code of a failure; otherwise it is empty. */
    public String code() {
        return settlement.hasRetry() ? settlement.getRetry().getCode() : settlement.getReject().getCode();
    }

    /** Returns the text of a failure; otherwise it is empty. */
    public String text() {
        return settlement.hasRetry() ? settlement.getRetry().getText()
                : settlement.hasReject() ? settlement.getReject().getText()
                : settlement.getUnavailable().getText();
    }

    /** Returns the delay that a retry or an unavailable error asked for. */
    public Optional<Duration> delay() {
        var delay = settlement.hasRetry() ? settlement.getRetry().getDelay() : settlement.getUnavailable().getDelay();
        return settlement.getRetry().hasDelay() || settlement.getUnavailable().hasDelay()
                ? Optional.of(Duration.ofSeconds(delay.getSeconds(), delay.getNanos())) : Optional.empty();
    }

    /** Returns the output, decoded. */
    public <T> Optional<T> output(Class<T> type) {
        ByteString output = settlement.getAck().getOutput();
        return output.isEmpty() ? Optional.empty() : Optional.of(rehearsal.decode(output, "", TypeRef.of(type)));
    }

    /** Returns the bodies that the commit sends to a queue. */
    public <T> List<T> enqueued(String queue, Class<T> type) {
        return commit.getEnqueueList().stream()
                .filter(part -> part.getQueue().equals(queue))
                .map(part -> rehearsal.decode(part.getMessage().getBody(), part.getMessage().getContentType(), TypeRef.of(type)))
                .toList();
    }

    /** Returns the bodies that the commit publishes to a topic. */
    public <T> List<T> published(String topic, Class<T> type) {
        return commit.getPublishList().stream()
                .filter(part -> part.getTopic().equals(topic))
                .map(part -> rehearsal.decode(part.getEvent().getBody(), part.getEvent().getContentType(), TypeRef.of(type)))
                .toList();
    }

    /** Returns the inputs of the sagas of a definition that the commit starts, by id. */
    public <T> Map<String, T> started(String definition, Class<T> type) {
        Map<String, T> inputs = new LinkedHashMap<>();
        for (SagaPart part : commit.getSagaList()) {
            StartSagaRequest start = part.getStart();
            if (part.hasStart() && start.getSaga().getDefinition().equals(definition)) {
                inputs.put(start.getSaga().getId(), rehearsal.decode(start.getInput(), start.getContentType(), TypeRef.of(type)));
            }
        }
        return inputs;
    }

    /** Returns the steps of a saga that the commit completes. */
    public List<String> signalled(String definition, String id) {
        return commit.getSagaList().stream()
                .map(SagaPart::getComplete)
                .filter(step -> step.hasOutput() && step.getSaga().getDefinition().equals(definition)
                        && step.getSaga().getId().equals(id))
                .map(CompleteStepRequest::getStep)
                .toList();
    }

    @Override
    public String toString() {
        return (verdict() + " " + code() + " " + text()).strip();
    }
}
