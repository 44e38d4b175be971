import { Column, Entity, PrimaryColumn, PrimaryGeneratedColumn } from "typeorm";

@Entity("orders")
export class Order {
  @PrimaryColumn("text") id!: string;
  @Column("text") item!: string;
  @Column("int") quantity!: number;
  @Column("text") card!: string;
}

@Entity("stock")
export class Stock {
  @PrimaryColumn("text") item!: string;
  @Column("int") free!: number;
}

/** One effect. Nothing here prevents a second entry of a kind, so one would show. */
@Entity("ledger")
export class LedgerEntry {
  @PrimaryGeneratedColumn() id!: number;
  @Column("text", { name: "order_id" }) orderId!: string;
  @Column("text") kind!: "reserved" | "released" | "charged" | "refunded" | "receipt";
}
