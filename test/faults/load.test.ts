/** Updates while another client's writes slow the store down (P1, P4). */
import { type Case, faultSuite } from './support/case.ts';
import { type LoadSize, startLoad } from './support/load.ts';

const { fault } = faultSuite({ section: 'A busy store' });

/** Node.js and etcd start slowly on busy cores, and these cases do not test the timeouts. */
const longTimeouts = [
  '--health-timeout',
  '40s',
  '--stabilize-timeout',
  '40s',
  '--trial',
  '100s',
  '--rollback-timeout',
  '140s',
];

fault('an update under `etcdctl check perf --load=s` on the same hosts', 'P1 P4', async (c) => {
  await underLoad(c, 's', async () => {
    const update = await c.update({ flags: longTimeouts });
    await update.ends('committed', { withinMs: 130_000 });
  });
});

// A thousand 1 kB writes per second nearly saturate two cores. A node's final check before it stops can then take over
// a second, which must not count as a refusal.
fault('an update of two followers under `etcdctl check perf --load=m` on the same hosts', 'P1 P4', async (c) => {
  await underLoad(c, 'm', async () => {
    const update = await c.update({ only: [c.follower, c.other], flags: longTimeouts });
    await update.ends('committed', { withinMs: 130_000 });
  });
});

async function underLoad(c: Case, size: LoadSize, body: () => Promise<void>): Promise<void> {
  const load = startLoad(c.cluster, size);
  try {
    await c.pause(2_000);
    c.noteFault();
    await body();
  } finally {
    await load.stop();
  }
}
