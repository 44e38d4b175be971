package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.CodedInputStream;
import com.google.protobuf.WireFormat;
import io.github.ticketrail.v1.ItemError;
import io.grpc.Metadata;
import io.grpc.Status;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** What a server says when it does not carry out a request or one of its items. */
record Refusal(Status.Code code, String reason, String text, Map<String, String> metadata, @Nullable Duration retryAfter) {
    private static final Metadata.Key<byte[]> DETAILS =
            Metadata.Key.of("grpc-status-details-bin", Metadata.BINARY_BYTE_MARSHALLER);
    private static final Set<String> NOT_SERVING =
            Set.of("NOT_LEADER", "NO_QUORUM", "DRAINING", "NOT_INITIALIZED", "UPGRADING", "WRONG_CLUSTER");
    /** These say nothing of an earlier attempt: they come before the request id is looked up, or it is forgotten. */
    private static final Set<String> BLIND =
            Set.of("", "UNAUTHENTICATED", "PERMISSION_DENIED", "QUOTA", "REQUEST_ID_OLD", "REQUEST_ID_REUSED");
    /** The client's own limit is that of a reply, so the request has taken effect. */
    private static final Pattern TOO_LARGE =
            Pattern.compile("(?i)too large|larger than max|exceeds maximum size (?!" + Routes.MESSAGE_BYTES + ")");

    static Refusal of(ItemError error) {
        Duration retryAfter = error.hasRetryAfter() ? Duration.ofNanos(Wire.nanos(error.getRetryAfter())) : null;
        Status.Code code = Status.fromCodeValue(error.getCode()).getCode();
        return new Refusal(code, error.getReason(), error.getMessage(), error.getMetadataMap(), retryAfter);
    }

    /** Reads a failed call. Null: it is not certain that nothing happened. */
    static @Nullable Refusal of(Status status, Metadata trailers) {
        Refusal said = read(status, trailers);
        boolean certain = switch (said.code) {
            case UNAVAILABLE -> said.isNotServing();
            // The transport has this code too, for a reply that is too large.
            case RESOURCE_EXHAUSTED -> !said.reason.isEmpty();
            case INVALID_ARGUMENT, NOT_FOUND, ALREADY_EXISTS, FAILED_PRECONDITION -> true;
            case PERMISSION_DENIED, UNAUTHENTICATED, UNIMPLEMENTED -> true;
            default -> false;
        };
        return certain && status.getCause() == null ? said : null;
    }

    /** Whether a sealed cluster has answered. To a repeated request, that answer is no refusal. */
    static boolean isSealed(Status status, Metadata trailers) {
        return read(status, trailers).metadata.containsKey("sealed");
    }

    /** Reads a call that a proxy or a gRPC library has refused for its size; otherwise null. Only their texts say so. */
    static @Nullable Refusal ofSize(Status status, int bytes) {
        String said = Objects.toString(status.getDescription(), "").split("\n", 2)[0];
        boolean isLimit = status.getCode() == Status.Code.RESOURCE_EXHAUSTED || status.getCode() == Status.Code.OUT_OF_RANGE;
        if (!said.startsWith("HTTP status code 413") && !(isLimit && TOO_LARGE.matcher(said).find())) {
            return null;
        }
        String text = "expected a request that the server and its proxies accept, but one of " + bytes + " bytes is too large: " + said;
        return new Refusal(Status.Code.OUT_OF_RANGE, "INVALID", text, Map.of(), null);
    }

    /** Reads google.rpc.Status with its ErrorInfo and RetryInfo. Their generated classes would need another library. */
    private static Refusal read(Status status, Metadata trailers) {
        String reason = "";
        Map<String, String> metadata = new HashMap<>();
        Duration retryAfter = null;
        try {
            byte[] details = trailers.get(DETAILS);
            for (ByteString any : fields(details == null ? ByteString.EMPTY : ByteString.copyFrom(details), 3)) {
                String type = field(any, 1).toStringUtf8();
                ByteString value = field(any, 2);
                if (type.endsWith("/google.rpc.ErrorInfo") && field(value, 2).toStringUtf8().equals("ticketrail")) {
                    reason = field(value, 1).toStringUtf8();
                    for (ByteString entry : fields(value, 3)) {
                        metadata.put(field(entry, 1).toStringUtf8(), field(entry, 2).toStringUtf8());
                    }
                } else if (type.endsWith("/google.rpc.RetryInfo")) {
                    retryAfter = Duration.ofNanos(Wire.nanos(com.google.protobuf.Duration.parseFrom(field(value, 1))));
                }
            }
        } catch (IOException damaged) {
            Log.LOG.log(Level.DEBUG, "the details of an error cannot be read", damaged);
        }
        String text = Objects.toString(status.getDescription(), "the call ended with " + status.getCode());
        return new Refusal(status.getCode(), reason, text, metadata, retryAfter);
    }

    private static ByteString field(ByteString message, int number) throws IOException {
        List<ByteString> all = fields(message, number);
        return all.isEmpty() ? ByteString.EMPTY : all.getLast();
    }

    private static List<ByteString> fields(ByteString message, int number) throws IOException {
        List<ByteString> found = new ArrayList<>();
        CodedInputStream input = message.newCodedInput();
        for (int tag = input.readTag(); tag != 0; tag = input.readTag()) {
            if (tag == (number << 3 | WireFormat.WIRETYPE_LENGTH_DELIMITED)) {
                found.add(input.readBytes());
            } else {
                input.skipField(tag);
            }
        }
        return found;
    }

    boolean isNotServing() {
        return NOT_SERVING.contains(reason);
    }

    /** A token that is revoked during a long poll gets PERMISSION_DENIED. A proxy that checks tokens gives no reason. */
    boolean isAboutCredentials() {
        return code == Status.Code.UNAUTHENTICATED || isDenied();
    }

    boolean isDenied() {
        return reason.equals("PERMISSION_DENIED");
    }

    boolean isAboutRoom() {
        return reason.equals("QUEUE_FULL") || reason.equals("TOPIC_FULL");
    }

    /** Whether one settlement or extension can bring this refusal, which may pass, on its whole request. */
    boolean mayBeOfOneItem() {
        return reason.equals("UPGRADING") || reason.equals("DISK_LOW") || reason.equals("PERMISSION_DENIED");
    }

    boolean isWrongCluster() {
        return reason.equals("WRONG_CLUSTER");
    }

    /** Whether another node may serve. */
    boolean isLocal() {
        return isNotServing() && !reason.equals("UPGRADING");
    }

    /** Whether the same request may be accepted later. UPGRADING without a time waits for an operator. */
    boolean passes() {
        if (isNotServing()) {
            return retryAfter != null || !reason.equals("UPGRADING");
        }
        return switch (reason) {
            case "RATE_LIMITED", "DISK_LOW", "TOO_MANY_REQUEST_IDS" -> true;
            case "QUEUE_FULL", "TOPIC_FULL", "QUOTA" -> retryAfter != null;
            default -> false;
        };
    }

    /** Whether an earlier attempt that is in doubt stays so. One that is too large here may have taken another route. */
    boolean leavesDoubt() {
        return passes() || isNotServing() || BLIND.contains(reason) || (code == Status.Code.OUT_OF_RANGE && reason.equals("INVALID"));
    }

    RefusedException exception() {
        return new RefusedException(text, reason, metadata, retryAfter);
    }
}
