package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

@Entity
class Stock {
    @Id
    private String item;

    private int free;

    protected Stock() {}

    int free() {
        return free;
    }

    void add(int quantity) {
        free += quantity;
    }
}
