/** A good and a crashing deployment on one node, as a user sees them. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { application, clientOf, deployArgs, get } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';

let cluster: DevCluster;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
});
afterAll(() => cluster?.stop());

it('a good version of an application is deployed, and a crashing one rolls back and is blocked', async () => {
  const { run, runsOn } = clientOf(cluster);
  const good = application('node', '1.8.0');
  // The client needs neither another program nor a temporary directory.
  const first = await cluster.cli(['deploy', good.path, '--yes'], { env: { PATH: '/absent', TMPDIR: '/absent' } });
  expect(first.code, first.stderr).toBe(0);
  expect(first.stdout).toContain('shop is new');
  expect(first.stdout).toContain('shop 1.8.0 runs on n1.');

  const crashing = application('node', '1.9.0', { before: "import 'pg';" });
  const { stdout } = await run(deployArgs(crashing), 4);
  expect(stdout).toMatch(/interrupt|unavailable/);
  expect(stdout).toMatch(/n1 +failed: started 3 times, exit code 1: .*Cannot find package 'pg'/);
  expect(stdout).toContain('rolled back to 1.8.0 after');
  expect(stdout).toContain('1.9.0 is blocked.  Log: claudecluster logs shop --release 1.9.0');
  const [url = ''] = await runsOn(good, ['n1']);
  expect(await get(url)).toBe('shop 1.8.0');
});
