// Takes orders, and queues a job for each. The site's route keeps the prefix /api.
import { Queue } from 'bullmq';
import { desc } from 'drizzle-orm';
import express from 'express';
import { orders } from './schema.ts';
import { connection, db } from './stores.ts';

const shipping = new Queue('shipping', {
  connection,
  defaultJobOptions: { attempts: 10, backoff: { type: 'exponential', delay: 1000 }, removeOnComplete: true },
});
await shipping.waitUntilReady();

const app = express().use(express.json());

app.get('/api/health', (_, response) => response.send('ok'));

app.get('/api/orders', async (_, response) => {
  response.json(await db.select().from(orders).orderBy(desc(orders.id)).limit(20));
});

app.post('/api/orders', async ({ body }, response) => {
  if (typeof body?.item !== 'string') return response.status(400).json({ error: 'an order needs an item' });
  const [order] = await db.insert(orders).values({ item: body.item }).returning();
  await shipping.add('ship', { id: order.id });
  response.status(201).json(order);
});

// This path needs no password on staging. A real handler checks the sender's signature.
app.post('/api/webhooks/payment', (_, response) => response.sendStatus(204));

// On any other address, other machines could reach this port without the proxy.
const server = app.listen(Number(process.env.PORT ?? 3000), '127.0.0.1');
process.on('SIGTERM', () => server.close(() => process.exit(0)));
