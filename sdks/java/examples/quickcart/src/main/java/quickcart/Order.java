package quickcart;

import com.fasterxml.jackson.annotation.JsonProperty;

/** The saga's input. */
record Order(String order, String customer, @JsonProperty("placed_on") String placedOn, int items, long cents) {}
