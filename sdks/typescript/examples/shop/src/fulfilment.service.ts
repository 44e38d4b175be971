import { Injectable } from "@nestjs/common";
import { TaskError, type Call, type Task } from "@ticketrail/client";
import { Handle, Step, Undo } from "@ticketrail/client/nestjs";
import { EntityManager, MoreThanOrEqual } from "typeorm";

import { LedgerEntry, Order, Stock } from "./entities.js";

/** Each method commits together with the inbox's record of it, so it takes effect once. */
@Injectable()
export class FulfilmentService {
  @Step("stock.reserve", { transaction: true })
  async reserve({ id, item, quantity }: Order, _: Call, manager: EntityManager): Promise<void> {
    const { affected } = await manager.decrement(Stock, { item, free: MoreThanOrEqual(quantity) }, "free", quantity);
    if (affected === 0) throw TaskError.noEffect("SOLD_OUT", `too few of ${item} are left`);
    await manager.insert(LedgerEntry, { orderId: id, kind: "reserved" });
  }

  @Undo("stock.release", { transaction: true })
  async release({ id, item, quantity }: Order, _: Call, manager: EntityManager): Promise<void> {
    await manager.increment(Stock, { item }, "free", quantity);
    await manager.insert(LedgerEntry, { orderId: id, kind: "released" });
  }

  @Step("card.charge", { transaction: true })
  async charge({ id, card }: Order, _: Call, manager: EntityManager): Promise<void> {
    if (card === "declined") throw TaskError.noEffect("DECLINED", "the bank declined the card");
    await manager.insert(LedgerEntry, { orderId: id, kind: "charged" });
  }

  @Undo("card.refund", { transaction: true })
  async refund({ id }: Order, _: Call, manager: EntityManager): Promise<void> {
    await manager.insert(LedgerEntry, { orderId: id, kind: "refunded" });
  }

  @Handle("receipts", { transaction: true })
  async writeReceipt(receipt: { order_id: string }, _: Task, manager: EntityManager): Promise<void> {
    await manager.insert(LedgerEntry, { orderId: receipt.order_id, kind: "receipt" });
  }
}
