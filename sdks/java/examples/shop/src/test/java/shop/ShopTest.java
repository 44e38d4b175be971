package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;

import io.github.ticketrail.client.RefusedException;
import io.github.ticketrail.client.testing.TestServer;
import io.github.ticketrail.spring.AutoConfigureTestServer;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.web.server.LocalServerPort;
import org.springframework.web.client.RestClient;

/** The whole shop, with a real node and its relay. SPRING_DATASOURCE_URL names a PostgreSQL database for tests. */
@SpringBootTest(webEnvironment = SpringBootTest.WebEnvironment.RANDOM_PORT)
@AutoConfigureTestServer("shop.yaml")
class ShopTest {
    private static final Duration PATIENCE = Duration.ofSeconds(60);

    private final String id = UUID.randomUUID().toString();
    private RestClient http;

    @Autowired
    private TestServer rail;

    @Autowired
    private Ledger ledger;

    @Autowired
    private Stocks stocks;

    @BeforeEach
    void connect(@LocalServerPort int port) {
        http = RestClient.create("http://127.0.0.1:" + port);
    }

    private int checkout(int quantity, String card) {
        return http.post().uri("/orders").body(new Cart(id, "mug", quantity, card))
                .exchange((request, response) -> response.getStatusCode().value());
    }

    private OrderController.Status awaitStatus(String status) {
        return await().atMost(PATIENCE).until(
                () -> http.get().uri("/orders/{id}", id).retrieve().body(OrderController.Status.class),
                page -> page.status().equals(status));
    }

    private List<String> entries() {
        return ledger.findByOrderId(id).stream().map(LedgerEntry::kind).toList();
    }

    private void awaitEntries(String... kinds) {
        await().atMost(PATIENCE).untilAsserted(() -> assertThat(entries()).containsExactlyInAnyOrder(kinds));
    }

    private int freeMugs() {
        return stocks.findById("mug").orElseThrow().free();
    }

    @Test
    void aCheckoutCompletes() {
        int before = freeMugs();
        assertThat(checkout(2, "visa")).isEqualTo(201);
        assertThat(checkout(3, "visa")).isEqualTo(409);
        awaitStatus("PAID");
        assertThat(http.post().uri("/orders/{id}/pickup", id).retrieve().toBodilessEntity().getStatusCode().value()).isEqualTo(202);

        assertThat(awaitStatus("DONE").failure()).isNull();
        awaitEntries("reserved", "charged", "receipt");
        assertThat(freeMugs()).isEqualTo(before - 2);
    }

    @Test
    void aCheckoutThatIsRolledBackStartsNothing() {
        assertThat(checkout(11, "visa")).isEqualTo(422);
        // This returns once the outbox is empty and the workers are idle.
        rail.advance(Duration.ZERO, PATIENCE);

        int status = http.get().uri("/orders/{id}", id).exchange((request, response) -> response.getStatusCode().value());
        assertThat(status).isEqualTo(404);
        assertThat(entries()).isEmpty();
        assertThatThrownBy(() -> rail.client().saga("order").get(id))
                .isInstanceOfSatisfying(RefusedException.class, refused -> assertThat(refused.reason()).isEqualTo("SAGA_NOT_FOUND"));
    }

    @Test
    void theStatusPageSaysThatACardWasDeclined() {
        assertThat(checkout(1, "declined")).isEqualTo(201);

        assertThat(awaitStatus("CANCELLED").failure())
                .isEqualTo(new OrderController.Failure("charge", "DECLINED", "the card was declined"));
        awaitEntries("reserved", "released", "receipt");
    }

    @Test
    void anOrderThatNobodyPicksUpIsUndone() {
        int before = freeMugs();
        assertThat(checkout(4, "visa")).isEqualTo(201);
        awaitStatus("PAID");
        rail.advance(Duration.ofMinutes(15), PATIENCE);

        assertThat(awaitStatus("CANCELLED").failure().code()).isEqualTo("deadline");
        awaitEntries("reserved", "charged", "refunded", "released", "receipt");
        assertThat(freeMugs()).isEqualTo(before);
    }
}
