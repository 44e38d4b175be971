"""The audit accepts correct books, and notices each way in which they can be wrong."""

import unittest

from audit import STOCK, Books, Page, Unsent, audit
from customers import Kind, Order


class AuditTest(unittest.TestCase):
    def setUp(self) -> None:
        self.orders = [
            Order("done", Kind.PICKED_UP, 3, [None, 409], [500, 202]),
            Order("left", Kind.ABANDONED, 2, [201, 409]),
            Order("declined", Kind.DECLINED, 1, [201], [202]),
            Order("large", Kind.ROLLED_BACK, 11, [422]),
            Order("lost", Kind.PICKED_UP, 4, [None]),
        ]
        ledger = {
            "done": "reserved receipt charged",
            "left": "receipt reserved charged refunded released",
            "declined": "reserved released receipt",
        }
        self.books = Books(
            orders={"done": 3, "left": 2, "declined": 1},
            ledger=[(order, kind) for order, kinds in ledger.items() for kind in kinds.split()],
            free=STOCK - 3,
            sagas=[("done", "completed"), ("left", "compensated"), ("declined", "compensated")],
            pages={
                "done": Page(200, "DONE"),
                "left": Page(200, "CANCELLED", ("", "cancelled")),
                "declined": Page(200, "CANCELLED", ("charge", "DECLINED")),
                "large": Page(404),
                "lost": Page(404),
            },
            unsent=[Unsent("signal", "declined", "too late")],
            messages={"receipts": 0},
        )

    def assert_finds(self, *beginnings: str) -> None:
        found = audit(self.orders, self.books)
        self.assertEqual(len(found), len(beginnings), found)
        for problem, beginning in zip(found, beginnings, strict=True):
            self.assertTrue(problem.startswith(beginning), found)

    def test_correct_books_pass(self) -> None:
        self.assert_finds()

    def test_a_doubled_and_a_missing_ledger_row(self) -> None:
        self.books.ledger.append(("done", "charged"))
        self.books.ledger.remove(("left", "receipt"))
        self.assert_finds("done (picked up): expected the ledger rows", "left (abandoned): expected the ledger rows")

    def test_a_missing_and_an_unfinished_saga(self) -> None:
        self.books.sagas[:2] = [("left", "compensating")]
        self.assert_finds("done (picked up): expected the sagas", "left (abandoned): expected the sagas")

    def test_traces_of_orders_that_were_not_committed(self) -> None:
        self.books.sagas += [("large", "running"), ("stranger", "running")]
        self.books.ledger.append(("lost", "receipt"))
        self.assert_finds("large (rolled back): expected the sagas", "lost (picked up): expected the ledger", "stranger: ")

    def test_an_accepted_order_that_is_gone(self) -> None:
        self.orders[4].checkouts = [201]
        self.assert_finds("lost (picked up): expected it to be stored")

    def test_a_rollback_that_was_committed(self) -> None:
        self.books.orders["large"] = 11
        self.assertIn("large (rolled back): expected it to roll back, but it is stored", audit(self.orders, self.books))

    def test_wrong_answers(self) -> None:
        self.orders[0].checkouts = [409]
        self.orders[1].checkouts = [201, 201]
        self.orders[2].pickups = [404]
        self.assert_finds(
            "done (picked up): expected other", "left (abandoned): expected other", "declined (declined): expected 202"
        )

    def test_a_page_that_hides_the_failure(self) -> None:
        self.books.pages["declined"] = Page(200, "CANCELLED")
        self.assert_finds("declined (declined): expected the status page")

    def test_stock_that_does_not_add_up(self) -> None:
        self.books.free -= 3
        self.assert_finds("expected 999997 mugs")

    def test_rows_and_messages_that_are_left(self) -> None:
        self.books.unsent += [Unsent("signal", "declined", None), Unsent("signal", "done", "too late")]
        self.books.messages["receipts.dlq"] = 1
        self.assert_finds("expected the outbox", "expected the outbox", "expected the queue receipts.dlq")

    def test_a_run_without_a_rollback_shows_too_little(self) -> None:
        self.orders[3].checkouts = [500]
        self.assert_finds("expected some orders that are rolled back")


if __name__ == "__main__":
    unittest.main()
