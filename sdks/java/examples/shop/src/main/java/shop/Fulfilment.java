package shop;

import io.github.ticketrail.client.TaskException;
import io.github.ticketrail.spring.SagaStep;
import io.github.ticketrail.spring.SagaUndo;
import io.github.ticketrail.spring.TicketrailListener;
import org.springframework.stereotype.Component;

/** Each method commits together with Ticketrail's record of it, so it takes effect once, however often its message comes. */
@Component
class Fulfilment {
    private final Stocks stocks;
    private final Ledger ledger;

    Fulfilment(Stocks stocks, Ledger ledger) {
        this.stocks = stocks;
        this.ledger = ledger;
    }

    @SagaStep(value = "stock.reserve", inTransaction = true)
    void reserve(Cart cart) {
        stocks.findLockedByItem(cart.item())
                .filter(stock -> stock.free() >= cart.quantity())
                .orElseThrow(() -> TaskException.noEffect("SOLD_OUT", cart.item() + " is sold out"))
                .add(-cart.quantity());
        ledger.save(new LedgerEntry(cart.id(), "reserved"));
    }

    @SagaUndo(value = "stock.release", inTransaction = true)
    void release(Cart cart) {
        stocks.findLockedByItem(cart.item()).orElseThrow().add(cart.quantity());
        ledger.save(new LedgerEntry(cart.id(), "released"));
    }

    @SagaStep(value = "card.charge", inTransaction = true)
    void charge(Cart cart) {
        if (cart.card().equals("declined")) {
            throw TaskException.noEffect("DECLINED", "the card was declined");
        }
        ledger.save(new LedgerEntry(cart.id(), "charged"));
    }

    @SagaUndo(value = "card.refund", inTransaction = true)
    void refund(Cart cart) {
        ledger.save(new LedgerEntry(cart.id(), "refunded"));
    }

    @TicketrailListener(value = "receipts", inTransaction = true)
    void write(Receipt receipt) {
        ledger.save(new LedgerEntry(receipt.orderId(), "receipt"));
    }
}
