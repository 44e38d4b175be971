package shop;

/** What a customer orders. It is the body of the checkout, and the input of the saga. */
record Cart(String id, String item, int quantity, String card) {}
