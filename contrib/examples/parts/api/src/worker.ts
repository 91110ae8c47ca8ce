// Ships orders. A job can run again after a crash or a restore, so a second run must do no harm.
import { Worker } from 'bullmq';
import { eq } from 'drizzle-orm';
import { orders } from './schema.ts';
import { connection, db } from './stores.ts';

const worker = new Worker(
  'shipping',
  async ({ data }) => {
    await db.update(orders).set({ shipped: true }).where(eq(orders.id, data.id));
    console.log(`shipped order ${data.id}`);
  },
  { connection },
);

// close() waits for the running job.
process.on('SIGTERM', () => worker.close().then(() => process.exit(0)));
