// The client of quorum-rig.ts. It writes ascending numbers and probes every member, and prints what it sees as JSON lines.
// After standard input closes, it reads all numbers back.
import { setTimeout as sleep } from 'node:timers/promises';

/** @import { ClientEvent, ClientOptions, QuorumClient } from './quorum-rig.ts' */

/** @type {ClientOptions} */
const { module, addresses, secrets, first, pauseMs } = JSON.parse(process.argv[2] ?? '');
/** @type {QuorumClient} */
const client = await (await import(module)).connect(addresses, secrets);

/** @param {ClientEvent} event */
const print = (event) => new Promise((resolve) => process.stdout.write(`${JSON.stringify(event)}\n`, resolve));

let isRunning = true;
process.stdin.on('end', () => (isRunning = false)).resume();

async function write() {
  const open = new Set();
  for (let number = first; isRunning; number += 1) {
    const writing = client.write(number).then(
      () => print({ kind: 'written', atMs: Date.now(), number }),
      (thrown) => print({ kind: 'failed', reason: String(thrown) }),
    );
    open.add(writing);
    void writing.then(() => open.delete(writing));
    if (!client.overlapping) await writing;
    await sleep(pauseMs);
  }
  await Promise.all(open);
}

/** @param {string} address */
async function probe(address) {
  while (isRunning) {
    const askedMs = Date.now();
    const role = await client.probe(address).catch(() => null);
    if (role !== null) await print({ kind: 'serves', atMs: Date.now(), askedMs, address, ...role });
    await sleep(400);
  }
}

await Promise.all([write(), ...addresses.map(probe)]);
for (let attempt = 1; ; attempt += 1) {
  try {
    await print({ kind: 'read', numbers: await client.readAll() });
    process.exit(0);
  } catch (thrown) {
    if (attempt === 10) throw thrown;
    await sleep(1_000);
  }
}
