package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.Table;

@SuppressWarnings("UnusedVariable") // JPA reads the fields.
@Entity
@Table(name = "ledger")
class LedgerEntry {
    @Id
    @GeneratedValue(strategy = GenerationType.IDENTITY)
    private Long id;

    private String orderId;
    private String kind;

    protected LedgerEntry() {}

    LedgerEntry(String orderId, String kind) {
        this.orderId = orderId;
        this.kind = kind;
    }

    String kind() {
        return kind;
    }
}
