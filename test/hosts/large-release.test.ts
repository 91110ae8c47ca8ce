/** A release as large as a big `node_modules`, from packing to the rollback. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { property, useHosts } from './support/cluster.ts';
import { deploy, deployWords, expectCommitted, resultOf, unitOf, waitForAnswer, writeApp } from './support/services.ts';

const { at } = useHosts(1);

it('deploys 60,000 files, and returns to them after a crash', { timeout: 1_200_000 }, async () => {
  const host = at(0);
  const app = writeApp(host);
  for (let n = 0; n < 60_000; n += 1) {
    const dir = join(host.root, app.dir, `node_modules/package-${Math.floor(n / 50)}`);
    if (n % 50 === 0) mkdirSync(dir, { recursive: true });
    writeFileSync(join(dir, `${n}.js`), `export default ${n};\n`);
  }
  const argv = ['claudecluster', ...deployWords(app), '--yes', '--json'];
  expectCommitted(resultOf(await host.run(argv, { timeoutMs: 900_000 })));

  const crashed = await deploy(host, writeApp(host, { first: "await import('pg');" }));
  expect(crashed.outcome, crashed.text).toBe('rolled-back');
  await waitForAnswer(host, app);
  const pid = await property(host, unitOf('shop'), 'MainPID');
  const files = (await host.ok(['find', `/proc/${pid}/cwd/node_modules`, '-printf', '%f\n'])).split('\n');
  expect(files.filter((name) => name.endsWith('.js'))).toHaveLength(60_000);
});
