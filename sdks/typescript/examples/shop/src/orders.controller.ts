import { BadRequestException, ConflictException, NotFoundException, UnprocessableEntityException } from "@nestjs/common";
import { Body, Controller, Get, HttpCode, Param, Post } from "@nestjs/common";
import { Client, RefusedError, type SagaFailure } from "@ticketrail/client";
import { DataSource, QueryFailedError } from "typeorm";
import { z } from "zod";

import { Order } from "./entities.js";

const UNIQUE_VIOLATION = "23505";
const NewOrder = z.object({
  id: z.string().regex(/^[\w.:-]{1,200}$/),
  item: z.string(),
  quantity: z.int32().positive(),
  card: z.string(),
});

export interface StatusPage {
  id: string;
  status: string;
  failure: SagaFailure | null;
}

@Controller("orders")
export class OrdersController {
  constructor(
    private readonly dataSource: DataSource,
    private readonly client: Client,
  ) {}

  @Post()
  async checkout(@Body() body: unknown): Promise<{ id: string }> {
    const { data: order, error } = NewOrder.safeParse(body);
    if (error) throw new BadRequestException(z.prettifyError(error));
    try {
      await this.dataSource.transaction(async (manager) => {
        await manager.insert(Order, order);
        await this.client.outbox(manager).saga("order").start(order.id, order);
        await this.client.outbox(manager).queue("receipts").send({ order_id: order.id });
        // A late check: the rollback takes the saga and the receipt with it.
        if (order.quantity > 10) throw new UnprocessableEntityException("at most 10 in one order");
      });
    } catch (error) {
      const isTaken = error instanceof QueryFailedError && error.driverError.code === UNIQUE_VIOLATION;
      throw isTaken ? new ConflictException("this order exists") : error;
    }
    return { id: order.id };
  }

  @Post(":id/pickup")
  @HttpCode(202)
  async pickUp(@Param("id") id: string): Promise<void> {
    await this.dataSource.transaction(async (manager) => {
      if (!(await manager.existsBy(Order, { id }))) throw new NotFoundException();
      await this.client.outbox(manager).saga("order").signal(id, "picked-up");
    });
  }

  @Get(":id")
  async show(@Param("id") id: string): Promise<StatusPage> {
    if (!(await this.dataSource.manager.existsBy(Order, { id }))) throw new NotFoundException();
    try {
      const { status, failure = null } = await this.client.saga("order").get(id, { withOutputs: false });
      return { id, status: status || "PLACED", failure };
    } catch (error) {
      // Its start is still in the outbox.
      if (error instanceof RefusedError && error.reason === "SAGA_NOT_FOUND") return { id, status: "PLACED", failure: null };
      throw error;
    }
  }
}
