package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import org.springframework.data.domain.Persistable;

@SuppressWarnings("UnusedVariable") // JPA reads the fields.
@Entity
@Table(name = "orders")
class Order implements Persistable<String> {
    @Id
    private String id;

    private String item;
    private int quantity;
    private String card;

    protected Order() {}

    Order(Cart cart) {
        id = cart.id();
        item = cart.item();
        quantity = cart.quantity();
        card = cart.card();
    }

    @Override
    public String getId() {
        return id;
    }

    /** An order never changes, so a second one with the same id must fail and not replace it. */
    @Override
    public boolean isNew() {
        return true;
    }
}
