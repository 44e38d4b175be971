package shop;

import com.fasterxml.jackson.annotation.JsonProperty;

/** A message of the queue {@code receipts}. */
record Receipt(@JsonProperty("order_id") String orderId) {}
