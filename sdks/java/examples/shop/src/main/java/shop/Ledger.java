package shop;

import java.util.List;
import org.springframework.data.jpa.repository.JpaRepository;

interface Ledger extends JpaRepository<LedgerEntry, Long> {
    List<LedgerEntry> findByOrderId(String orderId);
}
