package shop;

import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.client.RefusedException;
import io.github.ticketrail.client.SagaInfo;
import io.github.ticketrail.client.TicketrailClient;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.http.HttpStatus;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

@RestController
class OrderController {
    record Failure(String step, String code, String text) {}

    record Status(String id, String status, @Nullable Failure failure) {}

    private final Orders orders;
    private final Outbox outbox;
    private final TicketrailClient client;

    OrderController(Orders orders, Outbox outbox, TicketrailClient client) {
        this.orders = orders;
        this.outbox = outbox;
        this.client = client;
    }

    @PostMapping("/orders")
    @ResponseStatus(HttpStatus.CREATED)
    @Transactional
    Status checkout(@RequestBody Cart cart) {
        if (cart.id() == null || !cart.id().matches("[\\w.:-]{1,200}") || cart.item() == null || cart.card() == null
                || cart.quantity() < 1) {
            throw new ResponseStatusException(HttpStatus.BAD_REQUEST, "expected an id, an item, a quantity and a card");
        }
        try {
            orders.saveAndFlush(new Order(cart));
        } catch (DataIntegrityViolationException taken) {
            throw new ResponseStatusException(HttpStatus.CONFLICT, "the order " + cart.id() + " exists", taken);
        }
        outbox.saga("order").start(cart.id(), cart);
        outbox.queue("receipts").send(new Receipt(cart.id()));
        // This check is late on purpose: the rollback takes the saga and the receipt with it.
        if (cart.quantity() > 10) {
            throw new ResponseStatusException(HttpStatus.UNPROCESSABLE_CONTENT, "expected a quantity of at most 10");
        }
        return new Status(cart.id(), "PLACED", null);
    }

    @PostMapping("/orders/{id}/pickup")
    @ResponseStatus(HttpStatus.ACCEPTED)
    @Transactional
    void pickUp(@PathVariable String id) {
        requireOrder(id);
        outbox.saga("order").signal(id, "picked-up");
    }

    @GetMapping("/orders/{id}")
    Status status(@PathVariable String id) {
        requireOrder(id);
        SagaInfo saga;
        try {
            saga = client.saga("order").get(id);
        } catch (RefusedException refused) {
            // The relay has not forwarded the start yet.
            if (refused.reason().equals("SAGA_NOT_FOUND")) {
                return new Status(id, "PLACED", null);
            }
            throw refused;
        }
        Failure failure = saga.failure().map(why -> new Failure(why.step(), why.code(), why.text())).orElse(null);
        return new Status(id, saga.status().isEmpty() ? "PLACED" : saga.status(), failure);
    }

    @GetMapping("/health")
    String health() {
        return "ok";
    }

    private void requireOrder(String id) {
        if (!orders.existsById(id)) {
            throw new ResponseStatusException(HttpStatus.NOT_FOUND, "there is no order " + id);
        }
    }
}
