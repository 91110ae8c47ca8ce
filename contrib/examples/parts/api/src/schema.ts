import { boolean, pgTable, serial, text } from 'drizzle-orm/pg-core';

export const orders = pgTable('orders', {
  id: serial().primaryKey(),
  item: text().notNull(),
  shipped: boolean().notNull().default(false),
});
