package quickcart;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.ticketrail.client.TaskException;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** The client of {@code quickcart company couriers}. A second request with the same key has no effect. */
final class Couriers {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Duration PATIENCE = Duration.ofSeconds(2);

    private final UnixDomainSocketAddress address;

    Couriers(Path dir) {
        address = UnixDomainSocketAddress.of(dir.resolve("couriers.sock"));
    }

    void hold(String key, Order order, Duration timeout) {
        ask(Map.of("hold", Map.of("key", key, "order", order, "line", 0)), timeout);
    }

    void release(String key, Order order, Duration timeout) {
        ask(Map.of("release", Map.of("key", key, "order", order, "line", 0)), timeout);
    }

    /** Returns whether a courier is held under this key, or was. */
    boolean knows(String key, Duration timeout) {
        return ask(Map.of("lookup", Map.of("key", key)), timeout);
    }

    /** Only a refusal is final. Without an answer, the couriers may have done what was asked. */
    private boolean ask(Object request, Duration timeout) {
        JsonNode answer;
        try {
            answer = JSON.readValue(exchange(JSON.writeValueAsBytes(request), timeout), JsonNode.class);
        } catch (IOException error) {
            throw TaskException.retry("NO_ANSWER", "expected an answer of the couriers, but got " + error);
        }
        if (answer.has("busy")) {
            throw TaskException.retry("BUSY", answer.get("busy").asText());
        }
        if (answer.has("refused")) {
            throw TaskException.permanent(answer.at("/refused/0").asText(), answer.at("/refused/1").asText());
        }
        return answer.asText().equals("yes");
    }

    /** Sends a request, and reads the answer until the company hangs up. */
    private byte[] exchange(byte[] request, Duration timeout) throws IOException {
        long deadline = System.nanoTime() + Math.min(timeout.toNanos(), PATIENCE.toNanos());
        // A channel has no timeout of its own, so a selector does the waiting.
        try (SocketChannel channel = SocketChannel.open(StandardProtocolFamily.UNIX); Selector selector = Selector.open()) {
            channel.configureBlocking(false).register(selector, SelectionKey.OP_READ);
            channel.connect(address);
            channel.write(ByteBuffer.wrap(request));
            channel.shutdownOutput();
            ByteBuffer answer = ByteBuffer.allocate(4096);
            while (channel.read(answer) >= 0) {
                long millis = TimeUnit.NANOSECONDS.toMillis(deadline - System.nanoTime());
                if (millis <= 0 || Thread.currentThread().isInterrupted()) {
                    throw new InterruptedIOException("no answer in time");
                }
                selector.select(millis);
                selector.selectedKeys().clear();
            }
            return Arrays.copyOf(answer.array(), answer.position());
        }
    }
}
