/**
 * The audit log of a real cluster: it records an update and a denied viewer, and `audit verify` detects a modified
 * line.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { auditFiles } from '../../src/agent/audit/files.ts';
import type { AuditLine } from '../../src/agent/audit/line.ts';
import { issueInto, loadCa } from '../../src/api/pem-files.ts';
import { makeBuild } from '../support/builds.ts';
import { type CliResult, cli } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const work = tempDir('audit');
let cluster: DevCluster;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 3, workers: 1, startMs: 180_000 });
}, 300_000);
afterAll(async () => {
  await cluster?.stop();
  removeDir(work);
}, 120_000);

const baseOf = (nodeId: string): string => cluster.nodes.find((node) => node.nodeId === nodeId)?.base ?? '';
const audit = (nodeId: string, ...words: string[]): Promise<CliResult> =>
  cli(['audit', ...words, '--json'], { config: join(baseOf(nodeId), 'config.yaml') });
const linesOf = async (nodeId: string): Promise<AuditLine[]> =>
  (await audit(nodeId, 'tail', '--lines', '1000')).json as AuditLine[];

/** Waits until the cluster has recorded a line of the node's audit log. */
const verified = (nodeId: string): Promise<unknown> =>
  waitFor(
    `the cluster to have seen the audit of ${nodeId}`,
    async () => {
      const { code, json } = await audit(nodeId, 'verify');
      expect(code).toBe(0);
      return (json[0] as { compared: number }).compared > 0;
    },
    { timeoutMs: 60_000, everyMs: 500 },
  );

async function viewer(): Promise<string> {
  const tls = await issueInto(join(work, 'tls'), await loadCa(join(cluster.dir, 'ca')), {
    ...{ role: 'viewer', name: 'tv', days: 1 },
  });
  const file = join(work, 'viewer.yaml');
  const address = cluster.nodes.find(({ nodeId }) => nodeId === 'n1')?.address;
  writeFileSync(file, JSON.stringify({ addresses: [address], tls }));
  return file;
}

it('the audit log records an update and a denied viewer, and verification detects a modified line', async () => {
  const { dir, version } = await makeBuild({ to: join(work, 'next'), note: 'next' });
  // The refusal comes first. As the last line, its change would show only after the next heartbeat.
  const refused = await cli(['releases', 'quarantine', version.buildHash], { config: await viewer() });
  expect(refused.stderr).toContain('viewer tv may not call');
  expect((await cluster.cli(['update', dir, '--yes', '--json'])).code).toBe(0);

  const all = await Promise.all(['n1', 'n2', 'n3'].map(linesOf));
  const what = expect.stringContaining(version.buildHash);
  for (const outcome of ['begun', 'done']) {
    const start = { who: 'operator/operator', method: 'StartUpdate', what, outcome };
    expect(all.flat()).toContainEqual(expect.objectContaining(start));
  }
  expect(all[0]).toContainEqual(
    expect.objectContaining({ who: 'viewer/tv', method: 'SetQuarantine', outcome: 'denied' }),
  );
  const activated = (lines: AuditLine[]): boolean =>
    lines.some(({ who, what }) => who.startsWith('node/') && what.includes('node activate'));
  expect([...all, await linesOf('w1')].map(activated)).toEqual([true, true, true, true]);

  // A worker has no store: a voter keeps its last lines for it.
  await Promise.all([verified('n1'), verified('w1')]);

  const [file] = await auditFiles(join(baseOf('n1'), 'data', 'audit'));
  const path = file?.path ?? '';
  const text = readFileSync(path, 'utf8');
  const number = text.split('\n').findIndex((line) => line.includes('viewer/tv')) + 1;
  writeFileSync(path, text.replace('viewer/tv', 'viewer/ann'));
  const { code, stdout } = await audit('n1', 'verify');
  expect(code).toBe(5);
  expect(stdout).toContain(`${path}:${number}: line ${number} `);
}, 600_000);
